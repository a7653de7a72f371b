// Keeps the reader's place in a chat while it grows at either end.

import { useEffect, useLayoutEffect, useRef } from "../../lib.js";

const NEAR_END_PX = 160;
const BELOW_END_PX = 76; // the page's margin, and a phone's tabs

/** Returns the ref of the element around the thread. Its end stays in view, unless the reader has
 *  scrolled away. When `oldest` changes, what was the first entry stays where it is on the screen. */
export function useScrolling(oldest) {
  /** @type {Ref<HTMLElement>} */
  const element = useRef();
  const end = useRef(0);
  const endNow = () => scrollY + element.current.getBoundingClientRect().bottom;
  // The document still has the entries of the last render.
  const first = element.current?.querySelector(".thread > li");
  const top = first?.getBoundingClientRect().top;
  useLayoutEffect(() => {
    if (!first?.isConnected) return;
    scrollBy(0, first.getBoundingClientRect().top - top);
    end.current = endNow();
  }, [oldest]);
  useEffect(() => {
    const observer = new ResizeObserver(() => {
      if (!element.current || endNow() === end.current) return;
      const wasInView = scrollY + innerHeight > end.current - NEAR_END_PX;
      end.current = endNow();
      // On a phone, an agent's page goes on below the thread.
      if (wasInView) scrollTo(0, Math.max(scrollY, end.current + BELOW_END_PX - innerHeight));
    });
    observer.observe(element.current);
    return () => observer.disconnect();
  }, []);
  return element;
}
