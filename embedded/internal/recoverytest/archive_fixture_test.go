package recoverytest

import (
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An archivingFixture is a test fixture for a ledger that has archiving enabled. It keeps track of
// the effects that the test has sent.
type archivingFixture struct {
	*testnode.Fixture
	service *testnode.Service
	archive string
	effects []wire.Effect
}

// configureArchive configures an archive directory for a stopped node. It then starts the node,
// sends one effect and stops the node again.
func configureArchive(r *testnode.Fixture, s *testnode.Service, settings string) *archivingFixture {
	r.Helper()
	a := &archivingFixture{Fixture: r, service: s, archive: filepath.Join(r.TempDir(), "archive")}
	r.WriteFile("effectd.yaml", settings+"archive: {dir: "+a.archive+"}\n")
	r.Start()
	r.OpenTask("shop", 1_000_000)
	a.sendCharges(1)
	r.Stop()
	return a
}

// startArchivingLedger starts a ledger on the embedded server, with archiving enabled.
func startArchivingLedger(t *testing.T, settings string) *archivingFixture {
	t.Helper()
	s := testnode.NewService(t)
	a := configureArchive(testnode.New(t, s), s, settings)
	a.enableArchive()
	a.Start()
	return a
}

// runOnEachServerKind runs a test against an embedded NATS server, an external server and a
// cluster. In each case, `create` returns a stopped ledger that has an archive configured. The
// cluster case runs only in the soak test tier, and the `external` function decides in which tier
// the external server case runs.
func runOnEachServerKind(t *testing.T, external func(testing.TB), test func(t *testing.T, create func() *archivingFixture)) {
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		test(t, func() *archivingFixture {
			s := testnode.NewService(t)
			return configureArchive(testnode.New(t, s), s, "")
		})
	})
	t.Run("external", func(t *testing.T) {
		external(t)
		t.Parallel()
		test(t, func() *archivingFixture {
			s := testnode.NewService(t)
			r := testnode.New(t, s)
			r.SwitchToExternalServer()
			t.Cleanup(r.Stop) // stop the node before the server
			return configureArchive(r, s, "replicas: 1\n")
		})
	})
	t.Run("cluster", func(t *testing.T) {
		tiertest.Soak(t)
		test(t, func() *archivingFixture {
			s := testnode.NewService(t)
			r, servers := testnode.NewClusterFixture(t, s)
			r.Opts.NATSURL = servers.URL(0) // another server may not route to a node that has just started
			r.Opts.FailoverTimeout = testnode.LongFailoverTimeout
			return configureArchive(r, s, "")
		})
	})
}

func (a *archivingFixture) enableArchive() offline.Migration {
	a.Helper()
	m, err := offline.EnableArchive(a.Context(), a.Opts)
	if err != nil {
		a.Fatal(err)
	}
	return m
}

// newAccountCharge returns a request to charge 5 cents to an account whose name is derived from the
// causal ID.
func newAccountCharge(run, causal string) wire.PrepareRequest {
	r := testnode.NewChargeRequest(run, causal, 5)
	r.Payload = events.Raw(fmt.Sprintf(`{"account":"a-%s","amount":5}`, causal))
	return r
}

// uniqueAccountEdit is a search-and-replace pair that makes the account the business key of the
// operation's contract.
var uniqueAccountEdit = []string{"concurrency: 32", "concurrency: 32\nunique: {key: \"account/${payload.account}\"}"}

// submit submits a charge and retries while the result is unknown, as clients do during a leader
// change.
func (a *archivingFixture) submit(run, causal string) (e wire.Effect) {
	a.Helper()
	var err error
	testnode.Eventually(a, "the ledger replies", func() bool {
		e, err = a.TrySubmit(newAccountCharge(run, causal), wire.WaitTerminal)
		return testnode.RefusalCode(err) != wire.CommitUnknown
	})
	if err != nil {
		a.Fatal(err)
	}
	return e
}

func (a *archivingFixture) sendCharges(n int) {
	a.Helper()
	for range n {
		a.effects = append(a.effects, a.submit("r", fmt.Sprint(len(a.effects))))
		testnode.WantSettled(a, a.effects[len(a.effects)-1], events.OutcomeSucceeded)
	}
}

func (a *archivingFixture) tryArchive() (s wire.Archive, err error) {
	for s.More = true; s.More && err == nil; {
		s, err = a.UserClient("operator").ArchiveRun(a.Context(), wire.ArchiveRunRequest{KeepMS: new(int64)})
	}
	return s, err
}

// archiveAll archives every entry except for the trailing `archived` events.
func (a *archivingFixture) archiveAll() wire.Archive {
	a.Helper()
	s, err := a.tryArchive()
	if err != nil || s.Reason != "" || s.Archived == 0 || s.FirstSeq != s.Archived+1 {
		a.Fatalf("%+v, %v", s, err)
	}
	return s
}

func (a *archivingFixture) archiveStatus() wire.Archive {
	a.Helper()
	s, err := a.UserClient("auditor").ArchiveStatus(a.Context())
	if err != nil {
		a.Fatal(err)
	}
	return s
}

// checkRepeats checks that repeating each request returns the original effect, and that each effect
// was sent once.
func (a *archivingFixture) checkRepeats() {
	a.Helper()
	for i, was := range a.effects {
		if is := a.submit("r", fmt.Sprint(i)); !is.Repeat || is.EffectID != was.EffectID || *is.Receipt != *was.Receipt {
			a.Fatalf("request %d returns %s, want %s", i, testnode.FormatEffect(is), testnode.FormatEffect(was))
		}
	}
	a.service.CheckSends(a, len(a.effects))
}

// checkBusinessKeyAndTotals checks that the first effect still holds its business key, and that the
// totals in a report include every effect. It requires a contract to which [uniqueAccountEdit] has
// been applied.
func (a *archivingFixture) checkBusinessKeyAndTotals() {
	a.Helper()
	var err error
	run := rand.Text() // use a new run ID, or the ledger would return the earlier refusal
	testnode.Eventually(a, "the ledger replies", func() bool {
		_, err = a.TrySubmit(newAccountCharge(run, "0"), wire.WaitTerminal)
		return testnode.RefusalCode(err) != wire.CommitUnknown
	})
	var refusal *wire.Error
	if !errors.As(err, &refusal) || refusal.Code != wire.DuplicateEffect || refusal.Effect.DuplicateOf != a.effects[0].EffectID {
		a.Fatalf("%v, want a duplicate of %s", err, a.effects[0].EffectID)
	}
	n := int64(len(a.effects))
	testnode.Eventually(a, "the report counts every effect", func() bool {
		report, err := a.UserClient("operator").Report(a.Context(), wire.ReportRequest{})
		return err == nil && slices.Contains(report.Totals, wire.Spending{Unit: "usd_cents", Count: n, Spent: 5 * n})
	})
	a.service.CheckSends(a, len(a.effects))
}

// readWholeLog reads and audits the running node's entire log, including the archived entries.
func (a *archivingFixture) readWholeLog() []events.Stored {
	a.Helper()
	js, err := jetstream.New(a.UserClient("auditor").Conn())
	if err != nil {
		a.Fatal(err)
	}
	log, err := eventlog.Attach(a.Context(), js, eventlog.Config{Archive: archive.NewSegments("")})
	if err != nil {
		a.Fatal(err)
	}
	entries, checked := testnode.ReadAll(a, log), audit.New()
	for _, e := range entries {
		checked.Entry(e)
	}
	if f := checked.Report().First; f != nil {
		a.Fatalf("%+v", *f)
	}
	return entries
}

// exportLog reads the entire log of the stopped node, including the archived entries.
func (a *archivingFixture) exportLog() []events.Stored {
	a.Helper()
	log, release, err := offline.OpenLog(a.Context(), a.Opts)
	if err != nil {
		a.Fatal(err)
	}
	defer release()
	return testnode.ReadAll(a, log)
}

func (a *archivingFixture) readFirstEffectHistory() error {
	_, err := client.Call[wire.HistoryRequest, wire.History](a.Context(), a.UserClient("operator"), wire.EffectHistory, wire.HistoryRequest{EffectID: a.effects[0].EffectID})
	return err
}

// globArchive returns the files in the archive that match a pattern.
func (a *archivingFixture) globArchive(pattern string) []string {
	found, _ := filepath.Glob(filepath.Join(a.archive, pattern))
	return found
}

var errCrash = errors.New("crash")

// injectCrash simulates a crash at the given step of the next archiving run or migration. The
// returned flag is set once the step is reached.
func (a *archivingFixture) injectCrash(step string) *atomic.Bool {
	reached := new(atomic.Bool)
	a.Opts.Private.Step = func(at string) error {
		if at == step || reached.Load() { // keep failing, because a crashed node would not retry
			reached.Store(true)
			return errCrash
		}
		return nil
	}
	return reached
}
