package e2e

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// huntUnderDev lets `effectd dev` write the operations for some calls, which must make `least` effects.
func huntUnderDev(t *testing.T, least int, call func(h *markerHunt)) {
	h := newMarkerHunt(t, filepath.Join(t.TempDir(), "effectd-data"))
	var out syncBuffer
	dev := invocation{}.startInBackground(t, strings.NewReader(""), unclosedBuffer{&out}, "dev", "--json", "--data", h.dir, "--console", "127.0.0.1:0")
	eventually(t, "dev is ready", func() bool { return strings.Contains(out.String(), "\n") })
	call(h)
	h.shredAll(least)
	h.showEveryView()
	dev.signalAndWait(t, syscall.SIGTERM)
	h.show("the output of dev", out.String()+dev.errs.String())
	h.wantNoMarker(h.dir)
}

type unclosedBuffer struct{ *syncBuffer }

func (unclosedBuffer) Close() error { return nil }

func TestShreddedMarkerOfOnceIsNowhere(t *testing.T) {
	t.Parallel()
	huntUnderDev(t, 5, func(h *markerHunt) {
		const card = 4000056655665556
		h.digests["4000056655665556"] = "itself: a card number" // it looks like a digest
		effectd(t, "once", "--data", h.dir, "job", "1", "--", "sh", "-c", "true", h.marker("command")).want(t, 0)
		effectd(t, "once", "--data", h.dir, "job", "2", "--", "sh", "-c", `echo "$0" >&2; exit 9`, h.marker("command-fails")).want(t, 9)
		web := mustGet(client.Open(t.Context(), client.Config{APIURL: mustGet(nodefile.Read(h.dir))(t).APIURL, TokenFile: filepath.Join(h.dir, "token")}))(t)
		defer web.Close()
		for way, failure := range map[string]error{"returns": nil, "declined": client.ErrDeclined, "unknown": errors.New("lost")} {
			payload := events.Raw(h.payload(way, "text", map[string]any{"card": card}))
			_, err := client.Once(t.Context(), "mail", way, payload, func(context.Context) (string, error) {
				if failure != nil {
					return "", errors.Join(failure, errors.New(h.marker(way)))
				}
				return h.marker(way), nil
			}, client.WithClient(web))
			if !errors.Is(err, failure) {
				t.Fatalf("Once = %v, want %v", err, failure)
			}
		}
	})
}

func TestShreddedMarkerOfPythonIsNowhere(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	python, source := findPythonInterpreter(t, "client"), mustGet(filepath.Abs(pythonClientDir+"/src"))(t)
	huntUnderDev(t, 2, func(h *markerHunt) {
		cmd := exec.CommandContext(t.Context(), python, "-B", "-c", `
import sys; sys.path.insert(0, sys.argv[1])
import effectd

@effectd.once("mail", key="{key}")
def mail(key: str, text: str) -> str:
    if key == "fails":
        raise RuntimeError(text)
    return text

mail("returns", sys.argv[2])
try:
    mail("fails", sys.argv[2])
except RuntimeError:
    pass
`, source, h.marker("python"))
		cmd.Env = []string{"EFFECTD_DATA=" + h.dir}
		out, err := cmd.CombinedOutput()
		if h.show("the output of Python", string(out)); err != nil {
			t.Fatalf("python: %v\n%s", err, out)
		}
	})
}

func TestShreddedMarkerOfTypeScriptIsNowhere(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, err := exec.LookPath("node")
	skipUnless(t, err == nil, "node")
	project := copyTypeScriptClient(t)
	huntUnderDev(t, 2, func(h *markerHunt) {
		out := runNodeJS(t, project, []string{"EFFECTD_DATA=" + h.dir, "TEXT=" + h.marker("typescript")}, "--input-type=module", "-e", `
import { once } from "@effectd/client";
const text = process.env.TEXT;
await once("mail", "returns", { text }, async () => text);
await once("mail", "fails", { text }, async () => { throw new Error(text); }).catch(() => {});
`)
		h.show("the output of Node.js", out)
	})
}

func TestShreddedMarkerOfGuardIsNowhere(t *testing.T) {
	t.Parallel()
	p := newGuardedProject(t)
	h, s := newMarkerHunt(t, p.data), p.start(t, "--allow", "put,fail", "--ask", "pay")
	for _, tool := range []string{"look", "put", "fail", "pay"} {
		h.payload(tool, "text", map[string]any{}) // the arguments without the step
		if tool == "pay" {
			s.call(tool, tool, h.marker(tool), "waiting for approval")
			p.approve(t, tool)
		}
		s.call(tool, tool, h.marker(tool))
	}
	if p.effect(t, "put").State != wire.StateSettled {
		t.Fatalf("effect = %+v, want it settled", p.effect(t, "put"))
	}
	h.shredAll(3)
	h.showEveryView()
	s.end()
	p.run(t, "stop")
	h.show("the output of guard", s.errs.String())
	h.wantNoMarker(h.dir)
}
