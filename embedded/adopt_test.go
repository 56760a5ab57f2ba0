package embedded_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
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
	s := newService(t)
	r := startFixture(t, s, protectedPayloadEdits...)
	before, err := r.submitProtectedCharge("run", "1")
	if err != nil {
		t.Fatal(err)
	}
	v := r.loadHeadVerifier()
	proof, err := r.userClient("producer").Inclusion(t.Context(), wire.InclusionRequest{EffectID: before.EffectID, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	signed, err := v.Open(proof.Head)
	if err != nil {
		t.Fatal(err)
	}
	r.stop()
	entries := r.readStoredLog()
	x := newExternalServer(t, r.openHome(), filepath.Join(t.TempDir(), "fresh"))
	r.writeFile("effectd.yaml", "replicas: 1\n")
	r.opts.NATSURL, r.opts.NKeyFile, r.opts.FailoverTimeout = x.server.ClientURL(), x.keyFile, longFailoverTimeout
	restoreLog(t, x.connect(), r.openHome().LedgerID(), entries)
	done, err := embedded.Adopt(t.Context(), r.opts)
	if want := []string{wire.DenialStream, wire.PayloadStream, wire.RequestStream}; err != nil || !slices.Equal(done.Fresh, want) {
		t.Fatalf("%v: recreated %v, want %v", err, done.Fresh, want)
	}
	if m, err := r.openHome().StoreMoved(); err != nil || m == nil || m.To != r.opts.NATSURL {
		t.Errorf("tombstone of the old store = %v, %v", m, err)
	}
	alone := r.opts
	alone.NATSURL, alone.NKeyFile = "", ""
	if n, err := embedded.Start(t.Context(), alone); err == nil || !strings.Contains(err.Error(), "--nats") {
		t.Errorf("the old store is still served: %v, %v", n, err)
	}
	r.start()
	t.Cleanup(r.stop) // stop the node before the server
	if again, err := r.submitProtectedCharge("run", "1"); err != nil || !again.Repeat || again.EffectID != before.EffectID {
		t.Fatal(err, formatEffect(again))
	}
	after, err := r.submitProtectedCharge("run", "2")
	if err != nil {
		t.Fatal(err)
	}
	wantSettled(t, after, events.OutcomeSucceeded)
	s.checkSends(t, 2)
	eventually(t, "the queue is served", func() bool { return r.status().Intake.Serving })
	if _, err := r.checkConsistency(v, signed); err != nil {
		t.Error(err)
	}
}

// If other nodes wrote entries while a node was down, that node refuses to adopt a log that is
// missing those entries. Otherwise, the effects that they record could be sent again.
func TestAdoptRefusesLogBehindFeed(t *testing.T) {
	t.Parallel()
	s := newService(t)
	x, writer, away := startLeaderAndStandby(t, s)
	away.stop()
	log := x.attachLog(writer.openHome().LedgerID())
	early := readAll(t, log)
	writer.submit("r", "since")
	awaitFeed(t, writer.userClient("auditor"), readAll(t, log))
	writer.stop()
	all := readAll(t, log)
	js := x.connect()
	for _, c := range []struct {
		entries []events.Stored
		good    bool
	}{{early, false}, {all, true}} {
		if err := js.DeleteStream(t.Context(), wire.LogStream); err != nil {
			t.Fatal(err)
		}
		restoreLog(t, js, writer.openHome().LedgerID(), c.entries)
		// A new node cannot detect that entries are missing, so it must wait for the recovery.
		_, err := embedded.Join(t.Context(), embedded.JoinOptions{Data: t.TempDir(), NATSURL: away.opts.NATSURL, NKeyFile: away.opts.NKeyFile})
		if err == nil || !strings.Contains(err.Error(), "effectd recover") {
			t.Errorf("join before the recovery: %v", err)
		}
		if _, err := embedded.Adopt(t.Context(), away.opts); (err == nil) != c.good {
			t.Errorf("%d of %d entries: %v", len(c.entries), len(all), err)
		}
	}
}

// A restore that is interrupted after the upload has changed the server. Its error must report
// that, and a second attempt must finish the restore.
func TestRestoreInterruptedAfterUploadResumes(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	r.submit("run", "1")
	r.stop()
	entries := r.readStoredLog()
	x := newExternalServer(t, r.openHome(), t.TempDir())
	r.writeFile("effectd.yaml", "replicas: 1\n")
	r.opts.NATSURL, r.opts.NKeyFile = x.server.ClientURL(), x.keyFile

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o := embedded.RecoverOptions{Options: r.opts, From: "export", Entries: newEntryIterator(entries)}
	o.Progress = func(string, uint64, uint64) { cancel() } // first called by the check after the upload
	if _, err := embedded.Recover(ctx, o); !errors.Is(err, embedded.ErrPartlyRestored) || !errors.Is(err, context.Canceled) {
		t.Fatalf("error = %v, want ErrPartlyRestored and context.Canceled", err)
	}
	o.Options = r.opts
	if _, err := embedded.Recover(t.Context(), o); err != nil {
		t.Fatalf("resume: %v", err)
	}
	got := readAll(t, x.attachLog(r.openHome().LedgerID()))
	if len(got) != len(entries)+1 || got[len(entries)-1].SHA256 != entries[len(entries)-1].SHA256 {
		t.Errorf("the server has %d entries, want the copy's %d and the recovery", len(got), len(entries))
	}
}
