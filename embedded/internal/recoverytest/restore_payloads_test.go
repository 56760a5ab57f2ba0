package recoverytest

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A protectedLedger has a backup, and charges with protected payloads that a 429 leaves retryable.
type protectedLedger struct {
	*testnode.Fixture
	service *testnode.Service
	backup  string
	skip    func(time.Duration)
}

func startProtectedLedger(t *testing.T, backup string, edits ...string) *protectedLedger {
	t.Helper()
	l := &protectedLedger{service: testnode.NewService(t), backup: backup}
	retryOn429 := []string{"outcomes:\n", "outcomes:\n  - {when: response.status == 429, outcome: no_effect, retry: true}\n"}
	l.Fixture = testnode.New(t, l.service, slices.Concat(testnode.ProtectedPayloadEdits, retryOn429, edits)...)
	l.WriteFile("effectd.yaml", l.formatSettings("8MiB"))
	l.Opts.RootKeys, l.skip = testRootKeys, l.UseSkippingClock()
	l.Start()
	l.OpenTask("shop", 1_000_000)
	return l
}

func (l *protectedLedger) formatSettings(payloadBytes string) string {
	return fmt.Sprintf("backup: %s\nbackup_every: 24h\nreplicas: 1\npayload_keep: 2h\npayload_bytes: %s\n", l.backup, payloadBytes)
}

// charge submits or retries a step whose payload has 40 kB.
func (l *protectedLedger) charge(step string) wire.Effect {
	l.Helper()
	request := testnode.NewChargeRequest("r", step, 5)
	request.Payload = events.Raw(`{"account":"a-1","amount":5,"note":"` + strings.Repeat("x", 40_000) + `"}`)
	e, err := l.UserClient("producer").Submit(l.Context(), wire.SubmitRequest{PrepareRequest: request, Retry: true, Wait: wire.WaitTerminal,
		TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	testnode.Must(l, err)
	return e
}

func (l *protectedLedger) chargeMany(prefix string, n int) (all []wire.Effect) {
	l.Helper()
	for i := range n {
		all = append(all, l.charge(fmt.Sprint(prefix, i)))
	}
	return all
}

func (l *protectedLedger) chargeRejected(step string) wire.Effect {
	l.Helper()
	l.service.SetHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTooManyRequests) })
	defer l.service.SetHandler(l.service.RespondOK)
	return l.charge(step)
}

func (l *protectedLedger) shred(e wire.Effect) {
	l.Helper()
	_, err := l.UserClient("operator").Shred(l.Context(), wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "requested"})
	testnode.Must(l, err)
	testnode.Eventually(l, "the shred is logged", func() bool {
		return testnode.CountEvents(testnode.ReadAll(l, l.AttachLog()), events.TypePayloadShredded, e.EffectID) > 0
	})
}

// stopAndReadPayloads returns the stored ciphertexts of the given effects, or all if there are none.
func (l *protectedLedger) stopAndReadPayloads(of ...wire.Effect) (payloads map[string]string) {
	l.Helper()
	l.BackUp()
	l.Stop()
	l.WithStore(func(js jetstream.JetStream) { payloads = readPayloads(l, js) })
	state := testnode.FoldAndCheck(l, l.ReadStoredLog())
	maps.DeleteFunc(payloads, func(subject, _ string) bool {
		return len(of) > 0 && !slices.ContainsFunc(of, func(e wire.Effect) bool { return state.Effect(e.EffectID).Prepared.PayloadRef == subject })
	})
	return payloads
}

func readPayloads(t testing.TB, js jetstream.JetStream) map[string]string {
	t.Helper()
	payloads := map[string]string{}
	stream, err := js.Stream(t.Context(), wire.PayloadStream)
	for next := uint64(1); err == nil; {
		var m *jetstream.RawStreamMsg
		if m, err = stream.GetMsg(t.Context(), next, jetstream.WithGetMsgSubject(">")); err == nil {
			payloads[m.Subject], next = string(m.Data), m.Sequence+1
		}
	}
	if !errors.Is(err, jetstream.ErrMsgNotFound) && !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Fatal(err)
	}
	return payloads
}

// A restoreTarget is an empty data directory, with or without an external server.
type restoreTarget struct {
	*testnode.Fixture
	server *testnode.ExternalServer
}

func newRestoreTarget(t *testing.T, original *testnode.Fixture, isExternal bool) *restoreTarget {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "restored")
	r := &restoreTarget{Fixture: &testnode.Fixture{TB: t, Dir: dir,
		Opts: embedded.Options{Data: dir, Listen: "127.0.0.1:0", RootKeys: testRootKeys, Logger: testnode.NewLogger()}}}
	t.Cleanup(r.Stop)
	if isExternal {
		r.server = testnode.NewExternalServer(t, original.OpenHome(), t.TempDir())
		r.Opts.NATSURL, r.Opts.NKeyFile = r.server.Server.ClientURL(), r.server.KeyFile
	}
	return r
}

func (r *restoreTarget) mustRestore(backup string) offline.Restored {
	r.Helper()
	restored, err := offline.Restore(r.Context(), r.Opts, backup)
	testnode.Must(r, err)
	return restored
}

func (r *restoreTarget) wantPayloads(want map[string]string) {
	r.Helper()
	var got map[string]string
	if r.server != nil {
		got = readPayloads(r, r.server.Connect())
	} else {
		r.WithStore(func(js jetstream.JetStream) { got = readPayloads(r, js) })
	}
	if !maps.Equal(got, want) {
		r.Errorf("the store has the payloads %v, want %v with the original's ciphertexts", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
}

// wantNoRoom checks that a restore names a setting, and returns the size that it advises.
func (r *restoreTarget) wantNoRoom(backup, setting string) string {
	r.Helper()
	_, err := offline.Restore(r.Context(), r.Opts, backup)
	advice := regexp.MustCompile(`set ` + setting + ` to at least (\d+[MG]iB)`).FindStringSubmatch(fmt.Sprint(err))
	if !errors.Is(err, offline.ErrNoRoom) || advice == nil {
		r.Fatalf("error = %v, want ErrNoRoom with a size for %s", err, setting)
	}
	return advice[1]
}

func forEachServer(t *testing.T, test func(t *testing.T, isExternal bool)) {
	t.Run("embedded", func(t *testing.T) { test(t, false) })
	t.Run("external", func(t *testing.T) { test(t, true) })
}

// The backup has more expired payloads than the store can hold.
func TestRestoreLeavesOutExpiredPayloads(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir())
	l.chargeMany("expired", 30)
	live := []wire.Effect{l.chargeRejected("awaits-retry"), l.chargeRejected("shared")}
	l.skip(3 * time.Hour)
	live = append(live, l.charge("shared"), l.charge("recent"))
	want := l.stopAndReadPayloads(live...)
	forEachServer(t, func(t *testing.T, isExternal bool) {
		r := newRestoreTarget(t, l.Fixture, isExternal)
		r.WriteFile("effectd.yaml", l.formatSettings("1MiB"))
		if missing := r.mustRestore(l.backup).MissingPayloads; len(missing) > 0 {
			t.Errorf("missing payloads = %v, want none", missing)
		}
		r.wantPayloads(want)
	})
}

func TestRestoreTakesOnlyPayloadsThatWereSealedAgainAfterAShred(t *testing.T) {
	t.Parallel()
	for name, backup := range map[string]string{"directory": t.TempDir(), "objects": s3test.New(t).URL} {
		t.Run(name, func(t *testing.T) {
			l := startProtectedLedger(t, backup)
			l.charge("kept")
			shredded, again := l.charge("shredded"), l.chargeRejected("again")
			l.BackUp()
			l.shred(shredded)
			l.shred(again)
			l.BackUp()
			testnode.WantSettled(t, l.charge("again"), events.OutcomeSucceeded)
			want := l.stopAndReadPayloads()
			if len(want) != 2 {
				t.Fatalf("the original has %d payloads, want 2", len(want))
			}
			r := newRestoreTarget(t, l.Fixture, false)
			if missing := r.mustRestore(backup).MissingPayloads; len(missing) > 0 {
				t.Errorf("missing payloads = %v, want none", missing)
			}
			r.wantPayloads(want)
		})
	}
}

// The backup's payloads end before its log does. An erased copy must not stand in for a lost one.
func TestRestoreReportsPayloadsThatTheBackupLacks(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir())
	kept, again := l.charge("kept"), l.chargeRejected("again")
	l.BackUp()
	file := filepath.Join(l.backup, backupstore.PayloadsFile)
	early, err := os.ReadFile(file)
	testnode.Must(t, err)
	l.shred(again)
	lost := []events.EffectID{l.charge("again").EffectID, l.charge("lost").EffectID}
	want := l.stopAndReadPayloads(kept)
	testnode.Must(t, os.WriteFile(file, early, 0o600))
	// A request that was in flight at the last entry has left an orphan, and so has an old one.
	orphan := archive.Message{Seq: 9, Time: events.InstantOf(time.Now()), Subject: wire.PayloadSubject("main", events.DigestOf(1)), Data: []byte("sealed")}
	old := archive.Message{Seq: 8, Time: orphan.Time.Add(-2 * time.Hour), Subject: wire.PayloadSubject("main", events.DigestOf(2)), Data: orphan.Data}
	_, err = archive.AppendMessages(file, int64(len(early)), []archive.Message{old, orphan})
	testnode.Must(t, err)
	want[orphan.Subject] = string(orphan.Data)

	r := newRestoreTarget(t, l.Fixture, false)
	if missing := r.mustRestore(l.backup).MissingPayloads; !slices.Equal(missing, lost) {
		t.Errorf("missing payloads = %v, want %v", missing, lost)
	}
	r.wantPayloads(want)
}

func TestRestoreNamesTheSizeThatPayloadsNeed(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir())
	l.chargeMany("live", 30)
	want := l.stopAndReadPayloads()
	forEachServer(t, func(t *testing.T, isExternal bool) {
		r := newRestoreTarget(t, l.Fixture, isExternal)
		r.WriteFile("effectd.yaml", l.formatSettings("1MiB"))
		r.WriteFile("effectd.yaml", l.formatSettings(r.wantNoRoom(l.backup, "payload_bytes")))
		r.mustRestore(l.backup)
		r.wantPayloads(want)
	})
}

// The log on the server is intact, so only the stream of payloads shows that the recovery is unfinished.
func TestInterruptedRecoveryOfPayloadsResumes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir())
	l.chargeMany("live", 3)
	want := l.stopAndReadPayloads()
	r := newRestoreTarget(t, l.Fixture, true)
	r.mustRestore(l.backup)
	js := r.server.Connect()
	stream, err := js.Stream(t.Context(), wire.PayloadStream)
	testnode.Must(t, err)
	for seq := uint64(2); seq <= 3; seq++ {
		testnode.Must(t, stream.DeleteMsg(t.Context(), seq))
	}
	_, err = offline.RecoverFromBackup(t.Context(), offline.RecoverOptions{Options: r.Opts, AcceptLoss: true}, l.backup)
	testnode.Must(t, err)
	r.wantPayloads(want)
}

func TestRecoveryAfterRollbackRepeatsShreds(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir())
	l.charge("kept")
	shredded, again := l.charge("shredded"), l.chargeRejected("again")
	l.stopAndReadPayloads()
	store, snapshot := l.OpenHome().NATSDir(), filepath.Join(t.TempDir(), "snapshot")
	testnode.Must(t, os.CopyFS(snapshot, os.DirFS(store)))
	l.Start()
	l.shred(shredded)
	l.shred(again)
	l.charge("again")
	l.charge("later")
	want := l.stopAndReadPayloads()
	testnode.Must(t, errors.Join(os.RemoveAll(store), os.Rename(snapshot, store)))
	_, err := offline.RecoverFromBackup(t.Context(), offline.RecoverOptions{Options: l.Opts, AcceptLoss: true}, l.backup)
	testnode.Must(t, err)
	(&restoreTarget{Fixture: l.Fixture}).wantPayloads(want)
}
