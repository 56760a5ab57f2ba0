//go:build system || soak

package servicetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func (l guardLedger) startOfficialPair(reads, server string) clientPair {
	return l.startPair(reads, "node", installedPath(l.t, officialServers+server+"/dist/index.js"))
}

// Two sessions use one name and one ledger from two folders, which their servers learn from roots.
func TestGuardedFilesystemEqualsDirect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := newGuardLedger(t)
	p, other := l.startOfficialPair("--trust-hints", "filesystem"), l.startOfficialPair("--trust-hints", "filesystem")
	directories := formatCall("list_allowed_directories", "")
	p.await("callTool", directories, "DIR")
	other.await("callTool", directories, "DIR")
	wantSmallGrowth(t, p.sameTools())

	large := strings.Repeat("0123456789", 300_000)
	for _, dir := range []string{p.direct.dir, p.guarded.dir} {
		writeFile(t, dir, "large.txt", large+"end")
		writeFile(t, dir, "long.txt", large[:1_000_000]+"end")
		writeFile(t, dir, "image.png", strings.Repeat("\x89PNG\x00", 100_000))
	}
	p.read("read_text_file", `"path":"large.txt"`, "789end")
	p.read("read_media_file", `"path":"image.png"`, "image/png")
	p.read("read_text_file", `"path":"missing"`, `"isError":true`)

	const plan = `"path":"plan.txt","content":"buy\tmilk <&> \u2028 🥛\n"`
	p.write("write_file", plan, "Successfully")
	other.write("write_file", plan, "Successfully")
	other.write("edit_file", `"path":"plan.txt","edits":[{"oldText":"milk","newText":"bread"}]`, "bread")
	p.write("edit_file", `"path":"long.txt","edits":[{"oldText":"end","newText":"END"}]`, "789END") // a result of 4 MB
	p.write("create_directory", `"path":"inner"`, "Successfully")
	p.same("setRoot", `"inner"`, "null")
	p.await("callTool", directories, "DIR/inner")
	p.write("write_file", `"path":"plan.txt","content":"`+large+`"`, "Successfully")

	for _, p := range []clientPair{p, other} {
		p.same("received", `{}`, "roots/list")
		p.sameFiles()
	}
	p.end(closeClient, 2)
	other.write("move_file", `"source":"plan.txt","destination":"done.txt"`, "Successfully")
	other.end(killGuard, 2)
	l.wantLogged("write_file succeeded", "write_file succeeded", "edit_file succeeded", "edit_file succeeded", "create_directory succeeded",
		"write_file succeeded", "move_file succeeded")
}

func TestGuardedMemoryEqualsDirect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p := newGuardLedger(t).startOfficialPair("--read-only=read_graph", "memory")
	wantSmallGrowth(t, p.sameTools("read_graph"))
	p.write("create_entities", `"entities":[{"name":"Anna","entityType":"person","observations":[]}]`, "Anna")
	p.write("add_observations", `"observations":[{"entityName":"Anna","contents":["likes tea"]}]`, "likes tea")
	p.read("read_graph", "", "likes tea")
	p.sameFiles()

	// The client must accept the guard's own texts, although these tools have an output schema.
	failing := formatCall("add_observations", `"step":"failing","observations":[{"entityName":"Bob","contents":[]}]`)
	wantTexts(t, "a failed write", p.guarded.do("callTool", failing), `"isError":true`, "Bob not found", "may have changed")
	wantTexts(t, "its repeat", p.guarded.do("callTool", failing), `"isError":true`, "Not performed now")
	p.same("received", `{}`, "[")
	p.end(closeClient, 2)
	p.wantLogged("create_entities succeeded", "add_observations succeeded", "add_observations unknown")
}

func TestGuardedEverythingEqualsDirect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	reads := []string{"get-env", "get-roots-list", "get-tiny-image"}
	p := newGuardLedger(t).startOfficialPair("--read-only="+strings.Join(reads, ","), "everything")
	p.await("received", `{}`, "Roots updated")
	wantSmallGrowth(t, p.sameTools(reads...))

	p.same("listResources", `{}`, "architecture.md")
	p.same("listResourceTemplates", `{}`, "uriTemplate")
	p.same("readResource", `{"uri":"demo://resource/static/document/architecture.md"}`, "contents")
	p.same("readResource", `{"uri":"demo://missing"}`, "thrown")
	p.same("listPrompts", `{}`, "args-prompt")
	p.same("getPrompt", `{"name":"args-prompt","arguments":{"city":"Oslo"}}`, "Oslo")
	p.same("complete", `{"ref":{"type":"ref/prompt","name":"completable-prompt"},"argument":{"name":"department","value":"E"}}`, "Engineering")
	p.read("get-env", "", "staging")
	p.read("get-roots-list", "", "file://DIR")
	p.read("get-tiny-image", "", "image/png")

	var logged []string
	for _, w := range [][3]string{
		{"trigger-sampling-request", `"prompt":"hello"`, "a sample"},
		{"trigger-elicitation-request", "", "Anna"},
		{"trigger-long-running-operation", `"duration":0.03,"steps":3`, "completed"},
		{"get-annotated-message", `"messageType":"success","includeImage":true`, "image/png"},
		{"get-sum", `"a":1e21,"b":0.1`, "1e+21"},
		{"gzip-file-as-resource", `"name":"note.gz","data":"data:text/plain,hello"`, "resource_link"},
	} {
		p.write(w[0], w[1], w[2])
		logged = append(logged, w[0]+" succeeded")
	}
	p.same("readResource", `{"uri":"demo://resource/session/note.gz"}`, "blob")
	p.same("received", `{}`, `"progress":3`)

	// This tool starts a timer, so the server no longer exits at the end of its input.
	p.write("toggle-subscriber-updates", "", "Started")
	p.end(killClient, 2)
	p.wantLogged(append(logged, "toggle-subscriber-updates succeeded")...)

	allWrites := p.startOfficialPair("--read-only=none", "everything")
	allWrites.await("received", `{}`, "Roots updated")
	wantSmallGrowth(t, allWrites.sameTools("none"))
}

// Each session has a browser of its own, which ends with it.
func TestGuardedPlaywrightEqualsDirect(t *testing.T) {
	tiertest.Soak(t)
	browser, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("chromium is not installed: run .ci/tools")
	}
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "<html><title>Shop</title><h1>%s</h1>", r.URL.Path[1:])
	}))
	defer site.Close()
	l, endings := newGuardLedger(t), []ending{closeClient, killClient, killGuard}
	var pairs []clientPair
	for i := range endings {
		p := l.startPair("--trust-hints", "node", installedPath(t, "playwright/node_modules/@playwright/mcp/cli.js"),
			"--headless", "--isolated", "--no-sandbox", "--executable-path", browser, "--timeout-action", "180000", "--timeout-navigation", "180000")
		p.write("browser_navigate", fmt.Sprintf(`"url":"%s/page-%d"`, site.URL, i), "Shop")
		pairs = append(pairs, p)
	}
	wantSmallGrowth(t, pairs[0].sameTools())
	for i, p := range pairs {
		p.write("browser_evaluate", `"function":"() => document.querySelector('h1').textContent += ' sold'"`, "sold")
		p.read("browser_snapshot", "", fmt.Sprintf("page-%d sold", i))
		p.read("browser_take_screenshot", "", "image/png")
		p.same("received", `{}`, "roots/list")
		p.end(endings[i], 3)
	}
	l.wantLogged(append(slices.Repeat([]string{"browser_navigate succeeded"}, 3), slices.Repeat([]string{"browser_evaluate succeeded"}, 3)...)...)
}
