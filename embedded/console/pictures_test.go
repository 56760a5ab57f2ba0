package console_test

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/go-json-experiment/json"
)

// A screenshotSpec describes a screenshot of the console as it appears in the demo.
type screenshotSpec struct {
	file string
	// route describes how to get to the page. It consists of the user to sign in as, the URL path,
	// and the CSS selectors to click in order, all separated by " > ".
	route string
	width int64
	dark  bool
	whole bool // whether to capture the whole page instead of only the viewport
}

// guideScreenshots lists the screenshots in docs/guides/console.md.
var guideScreenshots = []screenshotSpec{
	{"console-needs.png", "operator > /", 1000, false, false},
	{"console-effect.png", "operator > /effects?state=unknown&operation=pay_invoice > a.what", 1000, false, true},
	{"console-task.png", "operator > /task?id=invoice-agent", 1000, false, false},
	{"console-phone.png", "approver > /approvals > a.what", 390, true, false},
}

// TestPictures generates the screenshots in docs/guides/console.md. To regenerate them, put effectd
// on the PATH and set EFFECTD_PICTURES=../../docs/images.
//
// To capture other pages, set EFFECTD_PICTURES to another directory and list their routes in
// EFFECTD_PAGES, one per line. Each page is captured at two widths, in both light and dark mode.
func TestPictures(t *testing.T) {
	if dir := os.Getenv("EFFECTD_PICTURES"); dir != "" {
		takeScreenshots(t, dir)
	}
	text, err := os.ReadFile("../../docs/guides/console.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range guideScreenshots {
		if !strings.Contains(string(text), "](../images/"+p.file+")") {
			t.Errorf("docs/guides/console.md does not show %s", p.file)
		}
		if at, err := os.Stat("../../docs/images/" + p.file); err != nil || at.Size() > 100<<10 {
			t.Errorf("screenshot %s is missing or larger than 100 KiB: %v", p.file, err)
		}
	}
}

func takeScreenshots(t *testing.T, dir string) {
	var wanted []screenshotSpec
	for i, route := range strings.FieldsFunc(os.Getenv("EFFECTD_PAGES"), func(r rune) bool { return r == '\n' }) {
		wanted = append(wanted, screenshotSpec{file: fmt.Sprintf("%02d", i), route: route})
	}
	if wanted == nil {
		wanted = guideScreenshots
	}
	b := openChromium(startDemo(t))
	b.addAuthenticator()
	b.visit(b.invite("approver"))
	b.click(`form[data-passkey] button:enabled`)
	as := "approver"
	for _, p := range wanted {
		route := strings.Split(p.route, " > ")
		if route[0] != as {
			as = route[0]
			b.signIn(as)
		}
		b.setViewport(cmp.Or(p.width, 1200), p.dark)
		b.visit(route[1])
		for _, selector := range route[2:] {
			// Clicking these elements does not navigate to another page.
			if strings.Contains(selector, "input") || strings.Contains(selector, "summary") {
				b.run(chromedp.Click(selector))
			} else {
				b.click(selector)
			}
		}
		if p.width != 0 {
			b.saveScreenshot(filepath.Join(dir, p.file), p.whole)
			continue
		}
		for _, width := range []int64{1200, 390} {
			for _, dark := range []bool{false, true} {
				b.setViewport(width, dark)
				b.saveScreenshot(filepath.Join(dir, fmt.Sprintf("%s-%d-%t.png", p.file, width, dark)), true)
			}
		}
	}
}

// startDemo runs `effectd demo --console`, and returns a fixture that supports only signing in and
// inviting users.
func startDemo(t *testing.T) *fixture {
	demo := exec.Command("effectd", "demo", "--console", "--json")
	demo.Stderr = os.Stderr
	out, err := demo.StdoutPipe()
	if err == nil {
		err = demo.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = demo.Process.Signal(os.Interrupt)
		_ = demo.Wait()
	})
	var ready struct {
		URL  string `json:"console_url"`
		Data string `json:"data"`
	}
	line, err := bufio.NewReader(out).ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &ready)
	}
	if err != nil {
		t.Fatal(err)
	}
	return &fixture{TB: t, dir: ready.Data, url: ready.URL}
}
