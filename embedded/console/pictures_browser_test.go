//go:build system || soak

package console_test

import (
	"bufio"
	"cmp"
	"encoding/json/v2"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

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
