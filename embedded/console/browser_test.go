//go:build system || soak

package console_test

import (
	"bytes"
	"context"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// A window is a Chromium window.
type window struct {
	*fixture
	ctx context.Context
}

// openChromium opens a Chromium window that is not signed in to the console.
func openChromium(w *fixture, more ...chromedp.ExecAllocatorOption) *window {
	w.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		w.Skip("needs chromium: .ci/run installs it")
	}
	options := append(more, chromedp.ExecPath(program), chromedp.Headless, chromedp.DisableGPU, chromedp.NoFirstRun, chromedp.UserDataDir(w.TempDir()),
		chromedp.WSURLReadTimeout(waitTimeout))
	for _, feature := range []string{"background-networking", "component-update", "sync"} {
		options = append(options, chromedp.Flag("disable-"+feature, true))
	}
	ctx, cancel := chromedp.NewExecAllocator(w.Context(), options...)
	w.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	w.Cleanup(cancel)
	switch err := chromedp.Do(ctx); {
	case err != nil && strings.Contains(err.Error(), "sandbox"):
		w.Skip("needs a chromium whose sandbox works on this system: ", err)
	case err != nil:
		w.Fatal(err)
	}
	return &window{w, ctx}
}

// step returns the context for one action. The timeout applies to each action rather than to the
// window, so that a long test does not fail on a slow machine.
func (w *window) step() context.Context {
	ctx, cancel := context.WithTimeout(w.ctx, waitTimeout)
	w.Cleanup(cancel)
	return ctx
}

// run runs actions in order.
func (w *window) run(actions ...chromedp.Action[chromedp.Void]) {
	w.Helper()
	for _, a := range actions {
		step := w.step()
		err := chromedp.Do(step, a)
		// Retry if the DOM was just replaced.
		for err != nil && strings.Contains(err.Error(), "Could not find node") {
			err = chromedp.Do(step, a)
		}
		if err == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), 5*time.Second)
		defer cancel()
		where, _ := chromedp.Run(ctx, chromedp.Location())
		text, _ := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.innerText"))
		w.Fatalf("%v\nat %s:\n%s", err, where, text)
	}
}

// runWithResult runs an action and returns its result.
func runWithResult[T any](b *window, a chromedp.Action[T]) T {
	b.Helper()
	v, err := chromedp.Run(b.step(), a)
	if err != nil {
		b.Fatal(err)
	}
	return v
}

// visibleTextJS is a JavaScript expression that evaluates to the page's text. It evaluates to ""
// until the page has been loaded and painted, because a click before then may be lost. It also
// evaluates to "" if the page is about to be replaced.
const visibleTextJS = `document.readyState === "complete" && performance.getEntriesByType("paint").length &&
	!window.left && !document.querySelector("meta[http-equiv=refresh]") ? document.body.innerText : ""`

// waitForText waits until text is visible, and returns all visible text.
func (w *window) waitForText(text string) string {
	w.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(50 * time.Millisecond) {
		// The evaluation fails while the browser is navigating.
		seen, err := chromedp.Run(w.step(), chromedp.Evaluate[string](visibleTextJS))
		if err == nil && seen != "" && strings.Contains(seen, text) {
			return seen
		}
		if time.Now().After(deadline) {
			w.Fatalf("the page does not contain %q: %v\n%s", text, err, seen)
		}
	}
}

// navigate runs an action that loads another page, and waits for that page to appear. The wait is
// needed because a click returns while the old page is still displayed, and the old page may have
// the same text and buttons as the new one.
func (w *window) navigate(by chromedp.Action[chromedp.Void]) {
	w.Helper()
	w.run(chromedp.Evaluate[chromedp.Void]("void (window.left = true)"), by)
	w.waitForText("")
}

// click clicks a link or a submit button and waits for the next page.
func (w *window) click(selector string) {
	w.Helper()
	w.navigate(chromedp.Click(selector))
}

func (w *window) visit(path string) {
	w.Helper()
	w.navigate(chromedp.Navigate(w.url + path))
}

// signIn opens a user's sign-in link and clicks the confirmation button.
func (w *window) signIn(who string) {
	w.Helper()
	w.navigate(chromedp.Navigate(w.requestSignInLink(who)))
	w.click("main button.primary")
	w.run(chromedp.WaitVisible(".top nav"))
}

// setViewport sets the window's width and color scheme.
func (w *window) setViewport(width int64, dark bool) {
	w.Helper()
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	_, err := chromedp.Call(w.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	if err != nil {
		w.Fatal(err)
	}
	options := []chromedp.EmulateViewportOption{}
	if width < 500 {
		options = append(options, chromedp.EmulateMobile)
	}
	w.run(chromedp.EmulateViewport(width, 800, options...))
}

// saveScreenshot saves an image of either the whole page or the viewport. The image is reduced to
// its 256 most common colors.
func (w *window) saveScreenshot(file string, whole bool) {
	w.Helper()
	take := chromedp.CaptureScreenshot()
	if whole {
		take = chromedp.FullScreenshot(100)
	}
	shot, err := png.Decode(bytes.NewReader(runWithResult(w, take)))
	if err != nil {
		w.Fatal(err)
	}
	counts := map[color.Color]int{}
	for y := range shot.Bounds().Dy() {
		for x := range shot.Bounds().Dx() {
			counts[shot.At(x, y)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(counts), func(a, w color.Color) int { return counts[w] - counts[a] })
	small := image.NewPaletted(shot.Bounds(), colours[:min(256, len(colours))])
	draw.Draw(small, small.Bounds(), shot, image.Point{}, draw.Src)
	var out bytes.Buffer
	err = (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&out, small)
	if err == nil {
		err = os.WriteFile(file, out.Bytes(), 0o644)
	}
	if err != nil {
		w.Fatal(err)
	}
}

const axeFile = "../../bin/node_modules/axe-core/axe.min.js"

// checkAccessibility checks that the page fits a phone and a desktop, and runs axe if it is installed.
func (w *window) checkAccessibility(what string) {
	w.Helper()
	axe, _ := os.ReadFile(axeFile)
	if len(axe) > 0 {
		w.run(chromedp.Evaluate[chromedp.Void](string(axe) + ";void 0"))
	}
	// Unfold everything, because axe skips what is hidden.
	w.run(chromedp.Evaluate[chromedp.Void](`document.querySelectorAll("main details").forEach((d) => (d.open = true))`))
	for width, dark := range map[int64]bool{360: true, 2000: false} {
		w.setViewport(width, dark)
		if rows := runWithResult(w, chromedp.Evaluate[int](`new Set([...document.querySelectorAll(".top nav a")].map((a) => a.offsetTop)).size`)); rows > 1 {
			w.Errorf("%s at %d pixels: the navigation has %d rows, want 1", what, width, rows)
		}
		if cut := runWithResult(w, chromedp.Evaluate[int]("document.documentElement.scrollWidth")) - int(width); cut > 0 {
			w.Errorf("%s at %d pixels: overflows by %d", what, width, cut)
		}
		if len(axe) == 0 {
			continue
		}
		found := runWithResult(w, chromedp.Evaluate[[]string](`axe.run({resultTypes: ["violations"]}).then((r) => r.violations
				.map((v) => v.id + ": " + v.nodes.slice(0, 3).map((n) => n.html.slice(0, 200) + " " + n.failureSummary).join("; ")))`, chromedp.EvalAwaitPromise))
		for _, f := range found {
			w.Errorf("%s at %d pixels: %s", what, width, f)
		}
	}
}
