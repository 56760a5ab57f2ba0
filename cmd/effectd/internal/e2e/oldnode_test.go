package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/wire"
)

func TestCommandsRefuseAnOldNodeBeforeTheySend(t *testing.T) {
	t.Parallel()
	for nodes, isRefused := range map[[2]string]bool{{"effectd/0.3.0"}: true, {"effectd/0.9.0"}: true, {site.Program, "effectd/0.9.0"}: true,
		{"effectd/0.10.0"}: false, {site.Program}: false, {site.Program, "effectd/0.10.0"}: false} {
		answering, other := nodes[0], nodes[1]
		program := cmp.Or(other, answering)
		t.Run(answering+" "+other, func(t *testing.T) {
			var submissions atomic.Int64
			api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				switch wire.Verb(strings.TrimPrefix(r.URL.Path, wire.HTTPPrefix)) {
				case wire.LedgerStatus:
					fmt.Fprintf(w, `{"program": %q, "format": 8, "trusted": true, "clock_trusted": true, "nodes": [{"program": %q}]}`, answering, other)
				case wire.LedgerUpgrade:
					fmt.Fprint(w, `{"format": 8}`)
				case wire.EffectSubmit:
					submissions.Add(1)
					fmt.Fprint(w, `{"effect_id": "01KD2Y5Q3A0000000000000001", "state": "settled", "outcome": "succeeded", "advice": "done"}`)
				default:
					fmt.Fprint(w, "{}")
				}
			}))
			defer api.Close()
			command := invocation{dir: t.TempDir(), env: map[string]string{"EFFECTD_URL": api.URL, "EFFECTD_TOKEN": "effectd.main.agent." + strings.Repeat("a", 43)}}
			r, want := command.run(t, "submit", "-t", "march", "-o", "pay", "--run-id", "r", "--step", "s", "{}"), int64(0)
			if !isRefused {
				r.want(t, 0)
				want = 1
			} else {
				r.want(t, 1).wantStderr(t, program, "nothing was done", "upgrade the node")
			}
			if got := submissions.Load(); got != want {
				t.Errorf("submissions = %d, want %d", got, want)
			}
			command.run(t, "ledger", "status").want(t, 0)
			command.run(t, "ledger", "upgrade").want(t, 0)
		})
	}
}

// On such a log, a correction might not stop the old request.
func TestCorrectionIsRefusedOnAnOldLog(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if verb := wire.Verb(strings.TrimPrefix(r.URL.Path, wire.HTTPPrefix)); verb == wire.EffectSubmit {
			t.Errorf("the node got %s, want no submission", verb)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"program": "effectd/0.10.0", "format": 6, "trusted": true, "clock_trusted": true}`)
	}))
	defer api.Close()
	command := invocation{dir: t.TempDir(), env: map[string]string{"EFFECTD_URL": api.URL, "EFFECTD_TOKEN": "effectd.main.agent." + strings.Repeat("a", 43)}}
	command.run(t, "submit", "-t", "march", "-o", "pay", "--run-id", "r", "--step", "s", "--replace", "{}").want(t, 1).wantStderr(t, "format 6", "effectd ledger upgrade")
}

func TestUpgradeFailsIfTheLeaderKeepsAnOldFormat(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"format": 7}`)
	}))
	defer api.Close()
	command := invocation{dir: t.TempDir(), env: map[string]string{"EFFECTD_URL": api.URL, "EFFECTD_TOKEN": "effectd.main.operator." + strings.Repeat("a", 43)}}
	command.run(t, "ledger", "upgrade").want(t, 1).wantStderr(t, "format 7", "stop all nodes")
}
