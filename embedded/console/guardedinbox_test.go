//go:build system || soak

package console_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/webauthn"
	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const (
	passkeyButton = `form[data-passkey] button:enabled`
	oldTotal      = "func Total(items []Item) (cents int64) {\n\tfor _, item := range items {\n\t\tcents += item.Price\n\t}\n\treturn cents\n}"
	newTotal      = "func Total(items []Item) (cents int64) {\n\tfor _, item := range items {\n\t\tcents += item.Price * item.Quantity\n\t}\n\treturn cents\n}"
)

// A guardedDesk is an approver's browser, beside an agent that uses the real filesystem server.
type guardedDesk struct {
	*desktop
	b      *window
	device webauthn.AuthenticatorID
	server string
	files  *agent
}

// A person approves an agent's writes in one tab. With EFFECTD_PICTURES=DIR, the test saves screenshots,
// of which guard-approval.png belongs in docs/images.
func TestGuardedCallsInBrowser(t *testing.T) {
	tiertest.Soak(t)
	server, _ := filepath.Abs("../../bin/services/mcp/node_modules/.bin/mcp-server-filesystem")
	if _, err := os.Stat(server); err != nil {
		t.Skip("needs the MCP servers: .ci/services installs them")
	}
	d := &guardedDesk{desktop: newDesktop(t), server: server}
	d.files = d.startAgent("--name", "filesystem", "--hold", "3m", "--allow", "create_directory", "--", server, ".")
	d.files.call("create_directory", "mkdir", `"path":"cart"`)
	d.files.wantResult("Successfully created") // before any approver has a browser
	node, err := nodefile.Read(d.data())
	if err != nil {
		t.Fatal(err)
	}
	d.b = openChromium(&fixture{TB: t, dir: d.data(), url: node.Console})
	d.device = d.b.addAuthenticator()
	d.b.visit(d.b.invite("approver"))
	d.b.click(passkeyButton)

	d.approveOpenCalls()
	d.repeatFailedCall()
	d.approveLate()
	if got := d.openedLinks(); len(got) != 0 {
		t.Fatalf("the guards opened %v, want nothing beside an open inbox", got)
	}
	d.approveSignedOut()
	d.effectd("verify", "--data", d.data())
}

// approve waits for a call to appear by itself, and approves it with one click and one touch.
func (d *guardedDesk) approve(shown string) {
	d.Helper()
	countTouches := func() int {
		found, err := chromedp.Call(d.b.ctx, webauthn.GetCredentials, webauthn.GetCredentialsParams{AuthenticatorID: d.device})
		if err != nil {
			d.Fatal(err)
		}
		return int(found.Credentials[0].SignCount)
	}
	before := countTouches()
	d.b.waitForText(shown)
	d.b.click(passkeyButton)
	if got := countTouches() - before; got != 1 {
		d.Errorf("touches for %q = %d, want 1", shown, got)
	}
}

// inspect checks the page's accessibility once it shows the first text, and saves its screenshots.
func (d *guardedDesk) inspect(name string, shown ...string) {
	d.Helper()
	d.wantText(d.b.waitForText(shown[0]), shown...)
	if dir := os.Getenv("EFFECTD_PICTURES"); dir != "" {
		d.b.setViewport(390, true)
		d.b.saveScreenshot(filepath.Join(dir, "guard-"+name+"-phone.png"), true)
		d.b.setViewport(1000, false)
		// The manual's picture must not show a temporary directory.
		d.b.run(chromedp.Evaluate[chromedp.Void](`document.querySelector(".place code")?.replaceChildren("/home/ann/shop")`))
		d.b.saveScreenshot(filepath.Join(dir, "guard-"+name+".png"), false)
	}
	d.b.checkAccessibility(name)
	d.b.setViewport(1000, false)
}

func (d *guardedDesk) approveOpenCalls() {
	d.files.call("write_file", "new", fmt.Sprintf(`"content":%q,"path":"cart/total.go"`, "package cart\n\n// Total adds\u200b the prices.  \n"+oldTotal+"\n"))
	d.inspect("new-file", "package cart", d.project, `adds\u{200b}`, "--all --allow filesystem/write_file --write")
	d.approve("package cart")
	d.files.wantResult("Successfully wrote")

	d.files.call("edit_file", "edit", fmt.Sprintf(`"edits":[{"oldText":%q,"newText":%q}],"path":"cart/total.go"`, oldTotal, newTotal))
	d.inspect("approval", "oldText → newText")
	if got, want := runWithResult(d.b, chromedp.Evaluate[string](`document.querySelector("ins").textContent`)), "\t\tcents += item.Price * item.Quantity\n"; got != want {
		d.Errorf("added line = %q, want %q", got, want)
	}
	d.approve("item.Quantity")
	d.files.wantResult("item.Quantity")
	text, _ := os.ReadFile(filepath.Join(d.project, "cart/total.go"))
	d.wantText(string(text), newTotal)

	script, _ := filepath.Abs("testdata/mail.mjs")
	mail := d.startAgent("--name", "mail", "--hold", "3m", "--", "node", script)
	mail.call("send_email", "mail", `"body":"Dear Bob,\n\nOur cart ignored quantities, so your last invoice was too low. We will send a corrected one tomorrow, `+
		`and you need not do anything until then.\n\nAnn","to":["bob@example.org"],"subject":"Your invoice <1042>","thread":9007199254740993`)
	d.inspect("email", "Dear Bob", "<1042>", "9007199254740993")
	d.approve("Dear Bob")
	mail.wantResult("queued")
}

func (d *guardedDesk) repeatFailedCall() {
	const edit, warning = `"path":"cart/total.go","edits":[{"oldText":"\tabsent","newText":"\tpresent"}]`, "same tool and arguments"
	d.files.call("edit_file", "fails", edit)
	d.approve("absent")
	d.files.wantResult("may have changed something")
	d.b.visit("/")
	d.wantText(d.b.waitForText(""), "Nothing needs you")
	d.b.visit("/effects?state=unknown")
	d.b.click("a.what")
	d.inspect("error", "The tool returned an error", "The arguments are not in the log")
	d.b.visit("/approvals")

	d.files.call("edit_file", "again", edit)
	repeat := d.files.lastID
	if got := d.b.waitForText(warning); strings.Contains(got, "--allow") {
		d.Errorf("got:\n%s\nwant no --allow, which does not cover a repeat", got)
	}
	d.files.call("write_file", "one", `"path":"one.txt","content":"1"`)
	d.files.call("write_file", "two", `"path":"two.txt","content":"2"`)
	d.inspect("repeat", "All 2 not requested before", "path one.txt")
	d.wantText(d.effectd("pending"), warning, "filesystem/write_file path one.txt")
	d.b.run(chromedp.Click("label.every input"))
	d.b.waitForText("Review 2 selected")

	d.files.notify("cancelled", fmt.Sprintf(`{"requestId":%d}`, repeat))
	if got := d.b.waitForText("This is another call"); strings.Contains(got, warning) {
		d.Errorf("got:\n%s\nwant no warning on an unrelated call", got)
	}
	d.b.click("button[data-counts]")
	d.approve("Approve 2 tool calls?")
	d.files.wantResult("Successfully wrote")
	d.files.wantResult("Successfully wrote")

	d.files.call("write_file", "unwanted", `"path":"unwanted.txt","content":"x"`)
	d.b.waitForText("unwanted.txt")
	d.b.click("[data-passkey] a.button")
	d.b.click(passkeyButton)
	d.files.wantResult("isError")
	d.wantText(d.b.waitForText("Nothing awaits your approval"), "filesystem/write_file: denied")
}

func (d *guardedDesk) approveLate() {
	hasty := d.startAgent("--name", "filesystem", "--hold", "1s", "--", d.server, ".")
	const write = `"path":"late.txt","content":"late"`
	hasty.call("write_file", "late", write)
	hasty.wantResult("/approvals/sign")
	d.approve("late.txt")
	d.inspect("late", "Tell the agent to continue")
	hasty.call("write_file", "late", write)
	hasty.wantResult("result")
	d.await("no reminder after the repeat", func() bool { return !strings.Contains(d.b.waitForText(""), "Tell the agent") })

	hasty.call("edit_file", "terminal", `"path":"late.txt","edits":[{"oldText":"late","newText":"\tlater"}]`)
	id := regexp.MustCompile(`effect=(\w+)`).FindStringSubmatch(hasty.wantResult("effect="))[1]
	d.wantText(d.effectd("approve", id, "--yes"), "| -late\n", "| +\tlater\n", d.project, "tell the agent to continue")
}

// approveSignedOut approves the first call of a day, for which the guard has to open a page.
func (d *guardedDesk) approveSignedOut() {
	d.b.visit("/effects")
	if _, err := chromedp.Call(d.b.ctx, network.ClearBrowserCookies, struct{}{}); err != nil {
		d.Fatal(err)
	}
	d.await("no open inbox", func() bool { return !console.IsShowingApprovals(d.Context(), http.DefaultClient, d.b.url) })
	d.files.call("write_file", "morning", `"path":"morning.txt","content":"hello"`)
	d.await("an opened page", func() bool { return len(d.openedLinks()) == 1 })
	d.b.navigate(chromedp.Navigate(d.openedLinks()[0]))
	d.b.click(passkeyButton)
	d.approve("morning.txt")
	d.files.wantResult("Successfully wrote")
}
