package embedded_test

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// protectedPayloadEdits changes the charge contract so that its payload is protected. The "account"
// field is exposed, but the "note" field stays hidden.
var protectedPayloadEdits = []string{"exposes: [account, amount]", "exposes: [account]\npayload: protected"}

const protectedNote = "pay the ransom quietly"

// newProtectedCharge returns a charge with a note that must stay hidden.
func newProtectedCharge(run, causal string) wire.PrepareRequest {
	r := newChargeRequest(run, causal, 5)
	r.Payload = events.Raw(`{"account":"a-1","amount":5,"note":"` + protectedNote + `"}`)
	return r
}

func (r *fixture) submitProtectedCharge(run, causal string) (wire.Effect, error) {
	r.Helper()
	return r.userClient("producer").Submit(r.Context(), wire.SubmitRequest{PrepareRequest: newProtectedCharge(run, causal), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
}

// findFilesContaining lists the files under dir that contain text.
func findFilesContaining(t testing.TB, dir, text string) (found []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		if bytes.Contains(b, []byte(text)) {
			found = append(found, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// mustAudit audits the entries as the `verify` command does, and fails the test if the audit finds
// a problem.
func mustAudit(t testing.TB, entries []events.Stored) audit.Report {
	t.Helper()
	a := audit.New()
	for _, e := range entries {
		a.Entry(e)
	}
	r := a.Report()
	if r.First != nil {
		t.Fatalf("%+v", *r.First)
	}
	return r
}

// A protected payload is delivered to the service, but its plaintext does not appear in any file
// that the node writes.
func TestProtectedPayloadIsNeverStoredInPlaintext(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s, protectedPayloadEdits...)
	e, err := r.submitProtectedCharge("run", "1")
	if err != nil {
		t.Fatal(err)
	}
	wantSettled(t, e, events.OutcomeSucceeded)
	if again, err := r.submitProtectedCharge("run", "1"); err != nil || !again.Repeat || again.EffectID != e.EffectID {
		t.Fatalf("%v: %s", err, formatEffect(again))
	}
	other := newProtectedCharge("run", "1")
	other.Payload = events.Raw(strings.Replace(string(other.Payload), "ransom", "invoice", 1))
	_, err = r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: other})
	wantRefusal(t, err, wire.BindingMismatch)
	r.stop()
	if found := findFilesContaining(t, r.dir, protectedNote); found != nil {
		t.Error("the payload can be read in", found)
	}
	if report := mustAudit(t, r.readStoredLog()); report.Protected != 1 {
		t.Errorf("%d protected payloads", report.Protected)
	}
	r.withStore(func(js jetstream.JetStream) {
		stream, err := js.Stream(t.Context(), wire.PayloadStream)
		if err != nil || stream.CachedInfo().State.Msgs != 1 {
			t.Errorf("%v: want one payload", err)
		}
	})
}

// If the stored payload differs from the submitted one, the effect is not sent. It is settled as
// no_effect, and the reason is recorded.
func TestDamagedPayloadIsNotSent(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s, protectedPayloadEdits...)
	damages := []struct {
		wantText string
		damage   func(js jetstream.JetStream, ref, other string) error
	}{
		{"gone", func(js jetstream.JetStream, ref, _ string) error { return replacePayload(t, js, ref, nil) }},
		{"digest does not match", func(js jetstream.JetStream, ref, other string) error {
			return replacePayload(t, js, ref, readStoredPayload(t, js, other))
		}},
		{"cannot be decrypted", func(js jetstream.JetStream, ref, _ string) error {
			return replacePayload(t, js, ref, readStoredPayload(t, js, ref)[:60])
		}},
		{"cannot be decrypted", func(js jetstream.JetStream, ref, _ string) error {
			return replacePayload(t, js, ref, []byte(protectedNote))
		}},
	}
	var held []wire.Effect
	for i := range len(damages) + 1 {
		request := newProtectedCharge("run", strconv.Itoa(i))
		request.Payload = events.Raw(strings.Replace(string(request.Payload), "quietly", "quietly, "+strconv.Itoa(i), 1))
		e, err := r.userClient("producer").Prepare(t.Context(), request)
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, e)
	}
	r.stop()
	refs := map[events.EffectID]string{}
	for _, entry := range r.readStoredLog() {
		for _, ev := range entry.Events {
			if p, ok := ev.Data.(events.Prepared); ok {
				refs[ev.EffectID] = p.PayloadRef
			}
		}
	}
	r.withStore(func(js jetstream.JetStream) {
		for i, d := range damages {
			if err := d.damage(js, refs[held[i].EffectID], refs[held[len(damages)].EffectID]); err != nil {
				t.Fatal(err)
			}
		}
	})
	admitted := func(i int) wire.Effect {
		t.Helper()
		e, err := r.userClient("producer").Admit(t.Context(), wire.AdmitRequest{EffectID: held[i].EffectID, BindingDigest: held[i].BindingDigest, SealedContext: newSealedContext("run", strconv.Itoa(i))})
		if err != nil {
			t.Fatal(err)
		}
		return r.awaitOutcome(e.EffectID)
	}
	r.start()
	for i, d := range damages {
		e := admitted(i)
		wantSettled(t, e, events.OutcomeNoEffect)
		if !strings.Contains(e.Evidence.Detail, d.wantText) {
			t.Errorf("%q, want %q", e.Evidence.Detail, d.wantText)
		}
	}
	s.checkSends(t, 0)
	r.stop()

	key := r.openHome().PayloadKeyFile()
	if err := os.Rename(key, key+".away"); err != nil {
		t.Fatal(err)
	}
	r.start()
	if _, err := r.submitProtectedCharge("run", "new"); refusalCode(err) != wire.Unsupported {
		t.Errorf("%v: a payload was accepted without a key", err)
	}
	e := admitted(len(damages))
	wantSettled(t, e, events.OutcomeNoEffect)
	if !strings.Contains(e.Evidence.Detail, "payload.xk is missing") {
		t.Errorf("detail = %q, want it to name the missing payload.xk", e.Evidence.Detail)
	}
	if err := os.Rename(key+".away", key); err != nil {
		t.Fatal(err)
	}
	if e, err := r.submitProtectedCharge("run", "new"); err != nil || e.Outcome != events.OutcomeSucceeded {
		t.Errorf("%v: the key is back, and the effect is %s", err, formatEffect(e))
	}
}

func readStoredPayload(t testing.TB, js jetstream.JetStream, ref string) []byte {
	t.Helper()
	stream, err := js.Stream(t.Context(), wire.PayloadStream)
	if err != nil {
		t.Fatal(err)
	}
	m, err := stream.GetLastMsgForSubject(t.Context(), ref)
	if err != nil {
		t.Fatal(err)
	}
	return m.Data
}

// replacePayload replaces the payload stored under ref. If body is nil, it only deletes the
// payload.
func replacePayload(t testing.TB, js jetstream.JetStream, ref string, body []byte) error {
	t.Helper()
	stream, err := js.Stream(t.Context(), wire.PayloadStream)
	if err != nil {
		return err
	}
	m, err := stream.GetLastMsgForSubject(t.Context(), ref)
	if err != nil {
		return err
	}
	if err := stream.DeleteMsg(t.Context(), m.Sequence); err != nil || body == nil {
		return err
	}
	_, err = js.Publish(t.Context(), ref, body)
	return err
}

// After a payload has been shredded, the log still passes verification, and repeating the request
// still returns the original effect.
func TestShredDeletesPayloadButKeepsEffect(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s, protectedPayloadEdits...)
	s.setHandler(dropConnection)
	e, err := r.submitProtectedCharge("run", "1")
	if err != nil {
		t.Fatal(err)
	}
	wantUnknown(t, e, events.ReasonResponseLost)
	shred := wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "test"}
	_, err = r.userClient("operator").Shred(t.Context(), shred)
	wantRefusal(t, err, wire.IllegalTransition)
	if e, err = r.userClient("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID}); err != nil {
		t.Fatal(err)
	}
	wantSettled(t, e, events.OutcomeSucceeded)
	for _, again := range []bool{false, true} {
		if x, err := r.userClient("operator").Shred(t.Context(), shred); err != nil || x.Repeat != again {
			t.Fatalf("Shred = %v, %s; want repeat = %t", err, formatEffect(x), again)
		}
	}
	if again, err := r.submitProtectedCharge("run", "1"); err != nil || !again.Repeat || again.EffectID != e.EffectID {
		t.Fatalf("after shredding: got %v, %s; want a repeat of the effect", err, formatEffect(again))
	}
	r.stop()
	mustAudit(t, r.readStoredLog())
	r.withStore(func(js jetstream.JetStream) {
		stream, err := js.Stream(t.Context(), wire.PayloadStream)
		if err != nil || stream.CachedInfo().State.Msgs != 0 {
			t.Errorf("%v: want no payload", err)
		}
	})
}

// A protected payload that is submitted through the queue does not leave plaintext in the queue.
func TestProtectedPayloadLeavesNoPlaintextInQueue(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s, protectedPayloadEdits...)
	js, err := jetstream.New(r.userClient("producer").Conn())
	if err != nil {
		t.Fatal(err)
	}
	bad := newProtectedCharge("run", "bad")
	bad.Payload = events.Raw(`{"account":"a-1","amount":"` + protectedNote + `"}`)
	for _, request := range []wire.PrepareRequest{newProtectedCharge("run", "1"), bad, newProtectedCharge("run", "2")} {
		if _, err := js.Publish(t.Context(), wire.RequestsSubject("main", "producer"), events.CanonicalOf(wire.SubmitRequest{PrepareRequest: request})); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "both are done", func() bool { n, _ := s.sendStats(); return n == 2 && isQueueEmpty(r.status()) })
	r.stop()
	if found := findFilesContaining(t, r.dir, protectedNote); found != nil {
		t.Error("the payload can be read in", found)
	}
}

// If a standby has a copy of the payload key, then after taking over it can recognize the requests
// that the previous leader accepted, and can decrypt their payloads.
func TestNewLeaderDecryptsPayloads(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	x, writer, standby := startLeaderAndStandby(t, s, append([]string{"reconcile:\n", allowResubmitEdit}, protectedPayloadEdits...)...)
	key, err := os.ReadFile(writer.openHome().PayloadKeyFile())
	if err != nil {
		t.Fatal(err)
	}
	standby.writeFile("keys/payload.xk", string(key))
	s.setHandler(dropConnection)
	e, err := writer.submitProtectedCharge("run", "1")
	if err != nil {
		t.Fatal(err)
	}
	wantUnknown(t, e, events.ReasonResponseLost)
	producer, operator := writer.newClient("producer"), writer.newClient("operator")
	x.failOver(t, writer, standby)
	s.setHandler(nil)
	repeated := mustCall(t, func(ctx context.Context) (wire.Effect, error) {
		return producer.Submit(ctx, wire.SubmitRequest{PrepareRequest: newProtectedCharge("run", "1"), Wait: wire.WaitNone})
	})
	if !repeated.Repeat || repeated.EffectID != e.EffectID {
		t.Fatal(formatEffect(repeated))
	}
	settled, err := operator.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID, Method: events.MethodResubmitSameKey})
	if err != nil {
		t.Fatal(err)
	}
	wantSettled(t, settled, events.OutcomeSucceeded)
	s.checkSendCountForKey(t, e.IdempotencyKey, 2)
}

// A payload is deleted automatically once its effect has been in a terminal state for the duration
// set by `payload_keep`.
func TestPayloadExpires(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s, protectedPayloadEdits...)
	r.writeFile("effectd.yaml", "payload_keep: 1ms\n")
	r.start()
	r.openTask("shop", 1000)
	s.setHandler(dropConnection)
	lost, err := r.submitProtectedCharge("run", "lost")
	if err != nil {
		t.Fatal(err)
	}
	wantUnknown(t, lost, events.ReasonResponseLost)
	s.setHandler(nil)
	if e, err := r.submitProtectedCharge("run", "1"); err != nil || e.State != wire.StateSettled {
		t.Fatal(err, formatEffect(e))
	}
	eventually(t, "the settled effect's payload is deleted", func() bool {
		u, err := r.userClient("operator").Usage(t.Context())
		return err == nil && u.Payloads.Count == 1
	})
	if e, err := r.submitProtectedCharge("run", "1"); err != nil || !e.Repeat {
		t.Fatal(err, formatEffect(e))
	}
}
