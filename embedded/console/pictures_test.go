package console_test

import (
	"os"
	"strings"
	"testing"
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
// on the PATH, set EFFECTD_PICTURES=../../docs/images and pass -tags system.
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
