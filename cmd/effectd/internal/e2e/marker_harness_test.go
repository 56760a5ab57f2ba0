package e2e

import (
	"bytes"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// markerStem begins every marker. The rest names its way in, so that a failure shows which one leaked.
const markerStem = "zq7hush"

// A markerHunt hands out markers, and searches everything that it is shown for them.
type markerHunt struct {
	t   *testing.T
	dir string // the data directory

	mu      sync.Mutex
	digests map[string]string // what each unkeyed digest would confirm
	shown   map[string]string // by source
}

func newMarkerHunt(t *testing.T, dir string) *markerHunt {
	return &markerHunt{t: t, dir: dir, digests: map[string]string{}, shown: map[string]string{}}
}

// marker returns the value of a hidden field. It has characters that URLs and JSON escape.
func (h *markerHunt) marker(way string) string {
	marker := markerStem + "-" + way + ` é&"?`
	h.forbidDigests(marker)
	h.forbidDigests(string(events.CanonicalOf(marker)))
	return marker
}

// payload returns an object with the given fields, and a marker in the field `hidden`.
func (h *markerHunt) payload(way, hidden string, fields map[string]any) string {
	fields[hidden] = h.marker(way)
	text := string(events.CanonicalOf(fields))
	h.forbidDigests(text)
	return text
}

// forbidDigests adds the digests with which anybody could confirm a guess of the text.
func (h *markerHunt) forbidDigests(text string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, digest := range []any{md5.Sum([]byte(text)), sha1.Sum([]byte(text)), sha256.Sum256([]byte(text))} {
		h.digests[fmt.Sprintf("%x", digest)[:16]] = text
	}
}

func (h *markerHunt) show(source, text string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.shown[source] += text + "\n"
}

func (h *markerHunt) run(args ...string) cmdResult {
	h.t.Helper()
	return effectd(h.t, append(args, "--data", h.dir)...)
}

// showRun runs a command whose output must have no marker.
func (h *markerHunt) showRun(args ...string) cmdResult {
	h.t.Helper()
	r := h.run(args...)
	h.show("the output of "+args[0], r.out+r.err)
	return r
}

func (h *markerHunt) listEffects() (all []wire.Effect) {
	for line := range strings.Lines(h.run("list", "--all", "--json").want(h.t, 0).out) {
		all = append(all, decodeJSON[struct {
			Items []wire.Effect `json:"items"`
		}](h.t, cmdResult{out: line}).Items...)
	}
	return all
}

// shredAll ends every effect as an operator would, and shreds it. There must be at least `least`.
func (h *markerHunt) shredAll(least int) {
	h.t.Helper()
	eventually(h.t, "every effect has ended", func() (haveEnded bool) {
		haveEnded = true
		for _, x := range h.listEffects() {
			haveEnded = haveEnded && x.State.Terminal()
			if x.State == wire.StateUnknown {
				h.showRun(withEvidence("r", "settle", string(x.EffectID), "--outcome", "failed", "--yes")...)
			} else if !x.State.Terminal() && x.State != wire.StateDispatched {
				h.showRun("revoke", string(x.EffectID))
			}
		}
		return haveEnded
	})
	all := h.listEffects()
	for _, x := range all {
		h.run("payload", "shred", string(x.EffectID)) // fails for a plain payload, which the search then finds
	}
	if left := decodeJSON[wire.UsageReply](h.t, h.run("ledger", "usage", "--json")).Payloads.Count; left > 0 || len(all) < least {
		h.t.Errorf("%d effects have left %d payloads, want at least %d and none", len(all), left, least)
	}
}

// showEveryView shows what the commands and the console print about the ledger and each effect.
func (h *markerHunt) showEveryView() {
	h.t.Helper()
	h.showRun("export").want(h.t, 0)
	h.showRun("verify").want(h.t, 0)
	views := [][]string{{"list", "--all"}, {"attention"}, {"denials"}, {"pending"}, {"report"}, {"ledger", "status"}, {"doctor"}}
	pages := []string{"/", "/effects", "/effects.csv", "/spend"}
	for _, x := range h.listEffects() {
		id := string(x.EffectID)
		views = append(views, []string{"get", id}, []string{"history", id}, []string{"response", id})
		pages = append(pages, "/effects/"+id, "/effects/"+id+"/proof")
	}
	for _, view := range views {
		for _, r := range []cmdResult{h.showRun(view...), h.showRun(append(view, "--json")...)} {
			if r.code == 2 {
				h.t.Fatalf("effectd %v is a usage error: %s", view, r.err)
			}
		}
	}
	browser, at := followSignInLink(h.t, decodeJSON[node.ConsoleLink](h.t, h.run("console", "--json").want(h.t, 0)).URL)
	for _, page := range pages {
		h.showResponse("the console", browser, mustGet(http.NewRequestWithContext(h.t.Context(), http.MethodGet, at+page, nil))(h.t), http.StatusOK)
	}
}

func (h *markerHunt) showResponse(source string, c *http.Client, r *http.Request, status int) {
	h.t.Helper()
	response := mustGet(c.Do(r))(h.t)
	defer response.Body.Close()
	body := mustGet(io.ReadAll(response.Body))(h.t)
	if response.StatusCode != status {
		h.t.Errorf("%s %s = %d, want %d: %s", r.Method, r.URL.Path, response.StatusCode, status, body)
	}
	h.show(source, string(body))
}

// readFiles returns the files below a directory, by path. A file may vanish meanwhile.
func readFiles(dir string) map[string]string {
	files := map[string]string{}
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			text, _ := os.ReadFile(path)
			files[path] = string(text)
		}
		return nil
	})
	return files
}

var (
	hexRun    = regexp.MustCompile(`[0-9a-f]{16,}`)
	base64Run = regexp.MustCompile(`[A-Za-z0-9+/_-]{12,}`)
)

// findMarkers returns each marker in a text with its surroundings, also below base64, and each forbidden digest.
func (h *markerHunt) findMarkers(text string, layers int) (found []string) {
	for rest := text; ; {
		before, after, hasMarker := strings.Cut(rest, markerStem)
		if !hasMarker {
			break
		}
		found, rest = append(found, fmt.Sprintf("%q", before[max(0, len(before)-120):]+markerStem+after[:min(len(after), 40)])), after
	}
	for _, run := range hexRun.FindAllString(text, -1) {
		if guessed, isForbidden := h.digests[run[:16]]; isForbidden {
			found = append(found, fmt.Sprintf("the digest %s of %q", run, guessed))
		}
	}
	if layers == 0 {
		return found
	}
	var decoded bytes.Buffer
	for _, run := range base64Run.FindAllString(text, -1) {
		run = strings.NewReplacer("-", "+", "_", "/").Replace(run)
		for offset := range 4 {
			part, _ := base64.RawStdEncoding.DecodeString(run[offset:]) // the bytes before an error count
			decoded.Write(part)
		}
	}
	return append(found, h.findMarkers(decoded.String(), layers-1)...)
}

// wantNoMarker searches everything that was shown, and the files below the directories.
func (h *markerHunt) wantNoMarker(dirs ...string) {
	h.t.Helper()
	for _, dir := range dirs {
		for path, text := range readFiles(dir) {
			h.show(path, text)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for source, text := range h.shown {
		if found := h.findMarkers(text, 2); len(found) > 0 {
			h.t.Errorf("%s has %d markers, want none:\n%s", source, len(found), strings.Join(found[:min(len(found), 12)], "\n"))
		}
	}
	clear(h.shown)
}

func TestMarkerHuntFindsEveryForm(t *testing.T) {
	t.Parallel()
	h := newMarkerHunt(t, "")
	marker := h.marker("self")
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	for _, text := range []string{marker, url.QueryEscape(marker), "x" + encode("ab"+marker), encode(`"` + encode(marker) + `"`),
		fmt.Sprintf(`"%x"`, md5.Sum([]byte(marker))), encode(string(events.DigestOf(marker)))} {
		if len(h.findMarkers("before "+text+" after", 2)) == 0 {
			t.Errorf("no marker was found in %s, want one", text)
		}
	}
}
