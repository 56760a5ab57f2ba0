package rulesync

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// decidingLedger applies the changes to its world.
type decidingLedger struct{ refusingLedger }

func (l decidingLedger) DoSystem(_ context.Context, c aggregate.Command) error {
	if d := l.world.Do(c); d.Refusal != nil {
		return d.Refusal
	}
	return nil
}

// A hazard is an error only from the format in which its owner can lift it, and a version from before stays.
func TestGateAcrossTheSwitchOfTheFormat(t *testing.T) {
	const careless = "input: {type: object}\nresource: x\nadapter: {kind: nats}\noutcomes: [{when: response.status != 0, outcome: no_effect}]\n"
	const plain, reason = "payload: plain\n", "because: {no_effect_on_server_error: our own executor}\n"
	w := rehearsal.NewIn(8)
	h, err := home.Init(t.TempDir(), home.InitOptions{Policy: rehearsal.Policy, Now: time.Now()}, func(*home.Home) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{Home: h, Ledger: decidingLedger{refusingLedger{w}}, Logger: slog.New(slog.DiscardHandler)})
	load := func(name events.OperationName, more, want string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(h.OperationsDir(), string(name)+".yaml"), []byte("name: "+string(name)+"\nversion: 1\n"+careless+more), 0o600); err != nil {
			t.Fatal(err)
		}
		p, err := s.readFiles(selection{only: home.Request{Operations: []events.OperationName{name}}})
		if err == nil {
			err = s.loadOperations(t.Context(), p)
		}
		if (err != nil) != (want != "") || err != nil && (!isRefusedFile(err) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s in format %d: error = %v, want a refused file with %q", name, w.State.Format(), err, want)
		}
		if got := w.State.Operation(name, 1) != nil; got != (want == "") {
			t.Errorf("%s in format %d: registered = %t, want %t", name, w.State.Format(), got, !got)
		}
	}
	load("silent", "", "payload: protected")
	load("early", plain, "")
	load("explained", plain+reason, "run effectd ledger upgrade")
	w.Upgrade()
	load("early", plain, "")
	load("late", plain, "no_effect_on_server_error")
	load("explained", plain+reason, "")
}
