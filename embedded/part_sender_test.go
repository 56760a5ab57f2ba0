package embedded

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// After a restart, an effect that an earlier incarnation of the node had claimed is settled using
// the result in the spool. If the spool does not contain a result, the effect becomes unknown
// (invariant M5).
func TestRestartRecoversClaimsFromSpool(t *testing.T) {
	t.Parallel()
	data := initLedgerDir(t)
	s, end := startLeader(t, data)
	results := s.capacity.Spool
	admitted := admitNotes(t, s, 2)
	for i, e := range admitted {
		e = mustDecide(t, s, aggregate.Caller{Tenant: events.SystemTenant, Principal: events.SystemPrincipal}, aggregate.ClaimEffect{EffectID: e.ID, IntentSHA256: e.IntentSHA256(),
			NonceSHA256: aggregate.DigestNonce(rehearsal.Nonce(e.ID)), DeadlineMS: 60_000, Dispatcher: s.self})
		if e.State != wire.StateDispatched {
			t.Fatalf("effect %s is %s", e.ID, e.State)
		}
		if i > 0 {
			continue
		}
		result := aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted, Reason: events.ReasonClassified, Cost: events.Amounts{},
			Evidence: events.Evidence{Source: "adapter", At: s.ledger.Instant(), Status: 200}}
		if err := results.Put(spool.Record{EffectID: e.ID, IntentSHA256: e.IntentSHA256(), Claim: e.Claim.Position, Nonce: rehearsal.Nonce(e.ID), Result: events.CanonicalOf(result)}); err != nil {
			t.Fatal(err)
		}
	}
	end()

	s, _ = startLeader(t, data)
	results = s.capacity.Spool
	if !s.sending.Recover(t.Context()) {
		t.Fatal("Recover returned false")
	}
	state := s.ledger.State()
	if e := state.Effect(admitted[0].ID); e.State != wire.StateSettled || e.Settled.Outcome != events.OutcomeSucceeded || !e.Settled.AuditIncomplete {
		t.Errorf("the effect with a result is %s: %+v", e.State, e.Settled)
	}
	if e := state.Effect(admitted[1].ID); e.State != wire.StateUnknown || e.Unknown.Reason != events.ReasonDispatcherLost {
		t.Errorf("the effect without a result is %s: %+v", e.State, e.Unknown)
	}
	if left := results.Len(); left != 0 {
		t.Errorf("%d results are left in the spool", left)
	}
}

// A secret is read from the environment if it is set there, and from its file otherwise. A secret's
// name cannot be used to read a file outside the secrets directory.
func TestSecretIsReadFromEnvironmentOrFile(t *testing.T) {
	dir := initLedgerDir(t)
	h, err := home.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	d := &site.Directory{Home: h}
	for name, text := range map[string]string{"secrets/FILE": "from the file\n", "secrets/BOTH": "from the file", "secrets/EMPTY": "", "OUTSIDE": "x", "secrets/.hidden": "x"} {
		if err := writeFile(dir, name, text); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("BOTH", "from the environment")
	if err := writeFile(dir, "secrets/WIDE", "\xff\xfex\x00"); err != nil {
		t.Fatal(err)
	}
	var logged bytes.Buffer
	if _, found := newSecretReader(d, isNeverRenewed, slog.New(slog.NewTextHandler(&logged, nil)))("WIDE"); found || !strings.Contains(logged.String(), "encoded as UTF-16") {
		t.Errorf("logged %q", logged.String())
	}
	for name, want := range map[string]string{"FILE": "from the file", "BOTH": "from the environment", "EMPTY": "", "MISSING": "", "../OUTSIDE": "", ".hidden": "", "": ""} {
		if got, found := newSecretReader(d, isNeverRenewed, slog.New(slog.DiscardHandler))(name); got != want || found != (want != "") {
			t.Errorf("%q is %q, %v; want %q", name, got, found, want)
		}
	}
}
