package console_test

import (
	"bytes"
	"context"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/aggregate/rehearsal"
)

// window is a window of Chromium.
type window struct {
	*world
	ctx context.Context
}

// chromium opens a window in which nobody is signed in.
func chromium(w *world, more ...chromedp.ExecAllocatorOption) *window {
	w.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		w.Skip("needs chromium: .ci/run installs it")
	}
	ctx, cancel := context.WithTimeout(w.Context(), 2*patience)
	w.Cleanup(cancel)
	options := append(more, chromedp.ExecPath(program), chromedp.Headless, chromedp.DisableGPU, chromedp.NoFirstRun, chromedp.UserDataDir(w.TempDir()))
	for _, feature := range []string{"background-networking", "component-update", "sync"} {
		options = append(options, chromedp.Flag("disable-"+feature, true))
	}
	ctx, cancel = chromedp.NewExecAllocator(ctx, options...)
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

// does runs actions one after the other.
func (b *window) does(actions ...chromedp.Action[chromedp.Void]) {
	b.Helper()
	for _, a := range actions {
		err := chromedp.Do(b.ctx, a)
		// the page has just been exchanged
		for err != nil && strings.Contains(err.Error(), "Could not find node") {
			err = chromedp.Do(b.ctx, a)
		}
		if err == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 5*time.Second)
		defer cancel()
		where, _ := chromedp.Run(ctx, chromedp.Location())
		text, _ := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.innerText"))
		b.Fatalf("%v\nat %s:\n%s", err, where, text)
	}
}

// find is what an action answers.
func find[T any](b *window, a chromedp.Action[T]) T {
	b.Helper()
	v, err := chromedp.Run(b.ctx, a)
	if err != nil {
		b.Fatal(err)
	}
	return v
}

// shown is the text of a page that is loaded and drawn, since a click before that may be lost, and
// that is not about to make way for another one.
const shown = `document.readyState === "complete" && performance.getEntriesByType("paint").length &&
	!window.left && !document.querySelector("meta[http-equiv=refresh]") ? document.body.innerText : ""`

// until waits for a text that people see, and returns all that they see with it.
func (b *window) until(text string) string {
	b.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		// it fails between two pages
		seen, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](shown))
		if err == nil && seen != "" && strings.Contains(seen, text) {
			return seen
		}
		if time.Now().After(deadline) {
			b.Fatalf("the page does not say %q: %v\n%s", text, err, seen)
		}
	}
}

// leaves runs an action that leads to another page, and waits for that. A click returns while the
// former page is still there, which may have the same words and the same buttons as the next.
func (b *window) leaves(by chromedp.Action[chromedp.Void]) {
	b.Helper()
	b.does(chromedp.Evaluate[chromedp.Void]("void (window.left = true)"), by)
	b.until("")
}

// follows clicks a link, or a button that sends a form.
func (b *window) follows(selector string) {
	b.Helper()
	b.leaves(chromedp.Click(selector))
}

func (b *window) opens(path string) {
	b.Helper()
	b.leaves(chromedp.Navigate(b.url + path))
}

// signIn opens the link of a user and presses its button.
func (b *window) signIn(who string) {
	b.Helper()
	b.leaves(chromedp.Navigate(b.link(who)))
	b.follows("main button.primary")
	b.does(chromedp.WaitVisible(".top nav"))
}

// looks makes the window as wide as a phone, or wider, and light or dark.
func (b *window) looks(width int64, dark bool) {
	b.Helper()
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	if err != nil {
		b.Fatal(err)
	}
	options := []chromedp.EmulateViewportOption{}
	if width < 500 {
		options = append(options, chromedp.EmulateMobile)
	}
	b.does(chromedp.EmulateViewport(width, 800, options...))
}

// picture saves the page as it looks, or what a window shows of it, in its 256 most frequent
// colours.
func (b *window) picture(file string, whole bool) {
	b.Helper()
	take := chromedp.CaptureScreenshot()
	if whole {
		take = chromedp.FullScreenshot(100)
	}
	shot, err := png.Decode(bytes.NewReader(find(b, take)))
	if err != nil {
		b.Fatal(err)
	}
	counts := map[color.Color]int{}
	for y := range shot.Bounds().Dy() {
		for x := range shot.Bounds().Dx() {
			counts[shot.At(x, y)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(counts), func(a, b color.Color) int { return counts[b] - counts[a] })
	small := image.NewPaletted(shot.Bounds(), colours[:min(256, len(colours))])
	draw.Draw(small, small.Bounds(), shot, image.Point{}, draw.Src)
	var out bytes.Buffer
	err = (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&out, small)
	if err == nil {
		err = os.WriteFile(file, out.Bytes(), 0o644)
	}
	if err != nil {
		b.Fatal(err)
	}
}

// pictures are those of docs/console.md.
var pictures = []struct {
	file, who, path string
	width           int64
	dark            bool
}{
	{"console-needs.png", "operator", "/", 1000, false},
	{"console-effect.png", "operator", "/effects/UNKNOWN", 1000, false},
	{"console-phone.png", "approver", "/approvals", 360, true},
}

// The page about the console shows pictures of it. They are made anew with
// EFFECTD_PICTURES=../../docs, or all that EFFECTD_PAGES names as USER:PATH in another directory.
func TestPictures(t *testing.T) {
	text, err := os.ReadFile("../../docs/guides/console.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range pictures {
		if !strings.Contains(string(text), "](../images/"+p.file+")") {
			t.Errorf("docs/console.md does not show %s", p.file)
		}
		if at, err := os.Stat("../../docs/images/" + p.file); err != nil || at.Size() > 100<<10 {
			t.Errorf("no small picture %s: %v", p.file, err)
		}
	}
	dir := os.Getenv("EFFECTD_PICTURES")
	if dir == "" {
		return
	}
	wanted := pictures
	if pages := strings.Fields(os.Getenv("EFFECTD_PAGES")); len(pages) > 0 {
		wanted = wanted[:0:0]
		for i, page := range pages {
			who, path, _ := strings.Cut(page, ":")
			for width, dark := range map[int64]bool{360: true, 1280: false} {
				wanted = append(wanted, pictures[0])
				p := &wanted[len(wanted)-1]
				p.file, p.who, p.path, p.width, p.dark = fmt.Sprint(i, "-", width, ".png"), who, path, width, dark
			}
		}
	}
	w := busy(t)
	(&browser{world: w}).registers(rehearsal.NewDevice("phone", w.url), w.invite("approver"))
	b := chromium(w)
	as := ""
	for _, p := range wanted {
		if p.who != as {
			b.signIn(p.who)
			as = p.who
		}
		b.looks(p.width, p.dark)
		b.opens(strings.ReplaceAll(p.path, "UNKNOWN", string(w.unknown())))
		b.picture(filepath.Join(dir, p.file), p.file != "console-phone.png")
	}
}
