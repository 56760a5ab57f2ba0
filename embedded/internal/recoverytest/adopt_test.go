package recoverytest

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// restoreLog simulates restoring a backup. It recreates the log on a server, which gives the log a
// new store fingerprint.
func restoreLog(t testing.TB, js jetstream.JetStream, id events.LedgerID, entries []events.Stored) {
	t.Helper()
	log, err := eventlog.Create(t.Context(), js, eventlog.Config{LedgerID: id})
	for _, e := range entries {
		if err == nil {
			err = log.Append(t.Context(), e)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// If only the log was restored on a server, adopting it recreates the auxiliary streams.
// Afterwards, the node serves queued requests, accepts protected payloads, and signs heads that are
// consistent with the earlier ones.
func TestAdoptRecreatesAuxiliaryStreams(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s, testnode.ProtectedPayloadEdits...)
	before, err := r.SubmitProtectedCharge("run", "1")
	if err != nil {
		t.Fatal(err)
	}
	v := loadHeadVerifier(r)
	proof, err := r.UserClient("producer").Inclusion(t.Context(), wire.InclusionRequest{EffectID: before.EffectID, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	signed, err := v.Open(proof.Head)
	if err != nil {
		t.Fatal(err)
	}
	r.Stop()
	entries := r.ReadStoredLog()
	x := testnode.NewExternalServer(t, r.OpenHome(), filepath.Join(t.TempDir(), "fresh"))
	r.WriteFile("effectd.yaml", "replicas: 1\n")
	r.Opts.NATSURL, r.Opts.NKeyFile, r.Opts.FailoverTimeout = x.Server.ClientURL(), x.KeyFile, testnode.LongFailoverTimeout
	restoreLog(t, x.Connect(), r.OpenHome().LedgerID(), entries)
	done, err := offline.Adopt(t.Context(), r.Opts, false)
	if want := []string{wire.DenialStream, wire.PayloadStream, wire.RequestStream}; err != nil || !slices.Equal(done.Fresh, want) {
		t.Fatalf("%v: recreated %v, want %v", err, done.Fresh, want)
	}
	if m, err := r.OpenHome().StoreMoved(); err != nil || m == nil || m.To != r.Opts.NATSURL {
		t.Errorf("tombstone of the old store = %v, %v", m, err)
	}
	alone := r.Opts
	alone.NATSURL, alone.NKeyFile = "", ""
	if n, err := embedded.Start(t.Context(), alone); err == nil || !strings.Contains(err.Error(), "--nats") {
		t.Errorf("the old store is still served: %v, %v", n, err)
	}
	r.Start()
	t.Cleanup(r.Stop) // stop the node before the server
	if again, err := r.SubmitProtectedCharge("run", "1"); err != nil || !again.Repeat || again.EffectID != before.EffectID {
		t.Fatal(err, testnode.FormatEffect(again))
	}
	after, err := r.SubmitProtectedCharge("run", "2")
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, after, events.OutcomeSucceeded)
	s.CheckSends(t, 2)
	testnode.Eventually(t, "the queue is served", func() bool { return r.Status().Intake.Serving })
	if _, err := checkConsistency(r, v, signed); err != nil {
		t.Error(err)
	}
}

// If other nodes wrote entries while a node was down, that node refuses to adopt a log that is
// missing those entries. Otherwise, the effects that they record could be sent again.
func TestAdoptRefusesLogBehindFeed(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	x, writer, away := testnode.StartLeaderAndStandby(t, s)
	away.Stop()
	log := x.AttachLog(writer.OpenHome().LedgerID())
	early := testnode.ReadAll(t, log)
	writer.Submit("r", "since")
	testnode.AwaitFeed(t, writer.UserClient("auditor"), testnode.ReadAll(t, log))
	writer.Stop()
	all := testnode.ReadAll(t, log)
	js := x.Connect()
	for _, c := range []struct {
		entries []events.Stored
		good    bool
	}{{early, false}, {all, true}} {
		if err := js.DeleteStream(t.Context(), wire.LogStream); err != nil {
			t.Fatal(err)
		}
		restoreLog(t, js, writer.OpenHome().LedgerID(), c.entries)
		// A new node cannot detect that entries are missing, so it must wait for the recovery.
		_, err := offline.Join(t.Context(), offline.JoinOptions{Data: t.TempDir(), NATSURL: away.Opts.NATSURL, NKeyFile: away.Opts.NKeyFile})
		if err == nil || !strings.Contains(err.Error(), "effectd recover") {
			t.Errorf("join before the recovery: %v", err)
		}
		if _, err := offline.Adopt(t.Context(), away.Opts, false); (err == nil) != c.good {
			t.Errorf("%d of %d entries: %v", len(c.entries), len(all), err)
		}
	}
}

// A restore that is interrupted after the upload has changed the server. Its error must report
// that, and a second attempt must finish the restore.
func TestRestoreInterruptedAfterUploadResumes(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Submit("run", "1")
	r.Stop()
	entries := r.ReadStoredLog()
	x := testnode.NewExternalServer(t, r.OpenHome(), t.TempDir())
	r.WriteFile("effectd.yaml", "replicas: 1\n")
	r.Opts.NATSURL, r.Opts.NKeyFile = x.Server.ClientURL(), x.KeyFile

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o := offline.RecoverOptions{Options: r.Opts, From: "export", Entries: testnode.NewEntryIterator(entries)}
	o.Progress = func(string, uint64, uint64) { cancel() } // first called by the check after the upload
	if _, err := offline.Recover(ctx, o); !errors.Is(err, offline.ErrPartlyRestored) || !errors.Is(err, context.Canceled) {
		t.Fatalf("error = %v, want ErrPartlyRestored and context.Canceled", err)
	}
	o.Options = r.Opts
	if _, err := offline.Recover(t.Context(), o); err != nil {
		t.Fatalf("resume: %v", err)
	}
	got := testnode.ReadAll(t, x.AttachLog(r.OpenHome().LedgerID()))
	if len(got) != len(entries)+1 || got[len(entries)-1].SHA256 != entries[len(entries)-1].SHA256 {
		t.Errorf("the server has %d entries, want the copy's %d and the recovery", len(got), len(entries))
	}
}
