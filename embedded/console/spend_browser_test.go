//go:build system || soak

package console_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A finance user exports last month's spending for a task. If EFFECTD_SPEND_PICTURES specifies a
// directory, the test saves screenshots there, including the one in docs/guides/budgets.md.
func TestExportSpendingInBrowser(t *testing.T) {
	tiertest.System(t)
	w, january := newSpendingFixture(t)
	b, downloads := openChromium(w), t.TempDir()
	if _, err := chromedp.Call(b.ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: downloads}); err != nil {
		t.Fatal(err)
	}
	b.signIn("auditor")
	b.click(`//nav//a[.="Spend"]`)
	b.click(`//a[.="Last month"]`)
	if dir := os.Getenv("EFFECTD_SPEND_PICTURES"); dir != "" {
		for _, width := range []int64{390, 1200} {
			for _, dark := range []bool{true, false} {
				b.setViewport(width, dark)
				b.saveScreenshot(filepath.Join(dir, fmt.Sprintf("spend-%d-%t.png", width, dark)), true)
			}
		}
		b.saveScreenshot(filepath.Join(dir, "console-spend.png"), false)
	}
	b.click(`//a[.="Zürich"]`)
	b.run(chromedp.Click("#download"))
	for deadline := time.Now().Add(waitTimeout); ; wait.For(t.Context(), 20*time.Millisecond) {
		// The browser reserves the name with an empty file, which it replaces when the download is complete.
		files, _ := filepath.Glob(filepath.Join(downloads, "spend_Z*rich_2026-01-01_2026-01-31_by_day_operation.csv"))
		isEmpty := func(file string) bool { info, err := os.Stat(file); return err != nil || info.Size() == 0 }
		if (len(files) == 0 || isEmpty(files[0])) && time.Now().Before(deadline) {
			continue
		}
		if len(files) != 1 {
			t.Fatal(os.ReadDir(downloads))
		}
		text, err := os.ReadFile(files[0])
		if got := sumSpentCents(t, string(text)); err != nil || got != january {
			t.Errorf("the file has %d cents instead of %d: %v", got, january, err)
		}
		return
	}
}
