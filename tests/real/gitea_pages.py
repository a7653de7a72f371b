"""What a person can do on the pages of a pull request, in Chromium. The API offers less."""

import contextlib

from tests.real.gitea import REPO
from tests.web.dashboard.browser import DESKTOP, WAIT_MS


class Pages:
    def __init__(self, browser, gitea, user, pull):
        self._repo = f"{gitea.url}/{REPO}"
        self._pull = f"pulls/{pull}"
        context = browser.new_context(viewport=DESKTOP, reduced_motion="reduce")
        context.set_default_timeout(WAIT_MS)
        self.page = context.new_page()
        self.page.goto(f"{gitea.url}/user/login")
        self.page.fill("#user_name", user)
        self.page.fill("#password", f"{user}-password")
        with self._posting():
            self.page.press("#password", "Enter")

    @contextlib.contextmanager
    def _posting(self):
        with self.page.expect_response(lambda one: one.request.method == "POST") as posted:
            yield
        assert posted.value.status < 400, posted.value.url

    def _open(self, path=""):
        """In a new tab, because the last may still reload after its form."""
        last, self.page = self.page, self.page.context.new_page()
        last.close()
        self.page.goto(f"{self._repo}/{path or self._pull}")

    def _submit(self, selector):
        with self._posting():
            self.page.locator(f"{selector}:visible").first.click()

    def _type(self, within, text):
        self.page.locator(f"{within} textarea:visible").fill(text)

    def comment(self, text, path="", button="#comment-button"):
        self._open(path)
        self._type("#comment-form", text)
        self._submit(button)

    def close(self, text):
        self.comment(text, button="#status-button")

    def line(self, text, button=".btn-add-single"):
        """It takes the first line that has no comment."""
        self._open(f"{self._pull}/files")
        self.page.locator(".add-code-comment-right:not(.tw-invisible)").first.click()
        self._type(".conversation-holder", text)
        self._submit(button)

    def start_review(self, text):
        self.line(text, ".btn-start-review")

    def review(self, kind, text=""):
        """`kind` is approve, comment or reject."""
        self._open(f"{self._pull}/files")
        self.page.click(".js-btn-review")
        self._type(".review-box-panel", text)
        self._submit(f".review-box-panel button[value={kind}]")

    def reply(self, text, tab=""):
        self._open(self._pull + tab)
        self.page.locator(".comment-form-reply").first.click()
        self._type(".conversation-holder", text)
        self._submit(".btn-reply")

    def resolve(self):
        self._open()
        self._submit(".resolve-conversation")

    def edit(self, old, new):
        """Edit the comment, review, reply or description that has these words."""
        self._open()
        text = self.page.locator(".raw-content", has_text=old).last
        post = text.locator("xpath=ancestor::*[.//*[contains(@class, 'context-dropdown')]][1]")
        post.locator(".context-menu").click()
        post.locator(".edit-content").click()
        self._type(".edit-content-zone", new)
        self._submit(".edit-content-zone .primary.button")

    def dismiss(self, text=""):
        self._open()
        self.page.get_by_label("Dismiss Review").first.click()
        self.page.fill("#issue-sidebar-dismiss-review-modal [name=message]", text)
        self._submit("#issue-sidebar-dismiss-review-modal .red.button")

    def request_again(self):
        self._open()
        self._submit("[aria-label='Re-request review']")

    def rename(self, title):
        self._open()
        self.page.click("#issue-title-edit-show")
        self.page.fill("#issue-title-editor input", title)
        self._submit("#issue-title-editor .primary.button")

    def make_draft(self):
        self._open()
        self._submit("[data-wip-prefix]")

    def delete_branch(self):
        self._open("branches")
        self.page.locator(".delete-branch-button").first.click()
        self._submit(".modal .ok.button")
