//go:build system || soak

package console_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// With EFFECTD_TEST_SCREENSHOTS, the test saves each page in that directory.
func TestClearingUnknownCallsInBrowser(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := t.TempDir()
	testkit.Build(t, "../../cmd/effectd", filepath.Join(dir, "effectd"))
	w, sent := newMailOutage(t)
	b := openChromium(w)
	b.signIn("operator")
	inspect := func(name string) {
		for _, width := range []int64{390, 1280} {
			b.setViewport(width, false)
			if dir := os.Getenv("EFFECTD_TEST_SCREENSHOTS"); dir != "" {
				b.saveScreenshot(filepath.Join(dir, fmt.Sprintf("%s-%d.png", name, width)), true)
			}
		}
		b.checkAccessibility(name)
	}
	read := func(selector, property string) string {
		return runWithResult(b, chromedp.Evaluate[string](fmt.Sprintf("document.querySelector(%q).%s", selector, property)))
	}
	runInShell := func(command, want string) {
		t.Helper()
		c := exec.Command("sh", "-c", "./"+command)
		c.Dir, c.Env, c.Stdin = dir, []string{"EFFECTD_DATA=" + w.dir}, strings.NewReader("y\n")
		if out, err := c.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Fatalf("%s: %v, want %q in:\n%s", command, err, want, out)
		}
	}

	const group = "[id='unknown_mail_ConnectionRefusedError.csv']"
	b.waitForText("57 calls: ConnectionRefusedError")
	b.run(chromedp.Click(group + " summary"))
	b.waitForText("A group proves nothing")
	inspect("groups")
	download := runWithResult(b, chromedp.Evaluate[[]string](fmt.Sprintf(`{ const r = new XMLHttpRequest(); r.open("GET", %q, false); r.send();
		[r.getResponseHeader("Content-Disposition").split("filename=")[1], r.responseText] }`, read(group+" a[download]", "href"))))
	if err := os.WriteFile(filepath.Join(dir, download[0]), []byte(download[1]), 0o600); err != nil {
		t.Fatal(err)
	}
	command := strings.Replace(read(group+" pre.copy", "firstChild.data"), "OUTCOME", "no_effect", 1)
	runInShell(command, "is a placeholder")
	runInShell(strings.ReplaceAll(command, "TEXT", "mail.log"), "57 settled as no_effect")
	b.waitForText("reserved by 2 unknown effects")
	inspect("cleared")

	b.visit(pathOf(sent))
	b.waitForText("<smtp> refused the second connection")
	inspect("call")
	review := func(reference string) {
		b.visit(pathOf(sent))
		b.run(chromedp.Click("#do-settle summary"), chromedp.Click("#do-settle [value=no_effect]"),
			chromedp.SendKeys("#do-settle [name=source]", "the mail server's log"), chromedp.SendKeys("#do-settle [name=reference]", reference))
		b.click("#do-settle button.primary")
	}
	review("...")
	b.waitForText("is a placeholder")
	const reference = `-7,  "Ann's" $HOME`
	review(reference)
	inspect("review")
	runInShell(read("pre.copy", "firstChild.data"), "the mail server's log")
	if x, err := w.clientAs("operator").Get(t.Context(), wire.GetRequest{EffectID: sent.EffectID}); err != nil || x.Evidence == nil || x.Evidence.Reference != reference {
		t.Errorf("evidence = %+v with the error %v, want the reference %q", x.Evidence, err, reference)
	}
}
