// What people have written about a merge. A yes counts for all of it only after its last page.

import { Name, Time } from "../../components.js";
import { number } from "../../format.js";
import { html, useLayoutEffect, useState } from "../../lib.js";
import { Sentence } from "../work/sentence.js";

const PAGE = 20;

/** For each review on the page, by its seat and commit: its `listing`, and how many texts are `left`. */
const reviews = new Map();

/** The argument by which a yes tells the node that the person has had all words before them.
 *  It throws while some are left: the node would take the yes if the request quotes them all. */
export function shownOf(seat, commit) {
  const { listing, left = 0 } = reviews.get(`${seat} ${commit}`) ?? {};
  if (left > 0) throw new Error(`Not merged: first read the ${number(left)} more that people have written.`);
  return listing ? { shown: listing } : {};
}

/** Each text is shown whole, and as typed. */
export function WordsSince({ words = [], notQuoted = "" }) {
  const quotes = words.map(({ by, where, at, text, is_no: isNo }) => html`<figure class="agent-words words-since">
    <figcaption class="muted small">
      <b><${Name} handle=${by} /></b> ${isNo && (text ? "sent the work back, " : "refused the work, ")}<${Sentence} text=${where} /> · <${Time} at=${at} ago />
    </figcaption>
    ${text && html`<blockquote class="said" dir="auto">${text}</blockquote>`}
  </figure>`);
  return html`${quotes}${notQuoted && html`<p class="banner warn">${notQuoted}</p>`}`;
}

export function ReviewWords({ review: { seat, commit, words, listing, is_reworked: isReworked } }) {
  const [count, setCount] = useState(PAGE);
  const left = words.length - count;
  useLayoutEffect(() => {
    reviews.set(`${seat} ${commit}`, { listing, left });
    return () => reviews.delete(`${seat} ${commit}`);
  }, [seat, commit, listing, left]);
  return html`<${WordsSince} words=${words.slice(0, count)} />
    ${isReworked &&
    html`<p class="said"><${Name} handle=${seat} /> has changed the work since it was sent back.</p>`}
    ${left > 0 &&
    html`<p class="banner warn more-words">
      <span>People have written ${number(left)} more. Read them before you merge.</span>
      <button type="button" onClick=${() => setCount(count + PAGE)}>
        Show the next ${number(Math.min(left, PAGE))}
      </button>
    </p>`}`;
}
