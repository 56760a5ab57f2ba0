package effecttest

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

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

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

// A protected payload is delivered to the service, but its plaintext does not appear in any file
// that the node writes.
func TestProtectedPayloadIsNeverStoredInPlaintext(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s, testnode.ProtectedPayloadEdits...)
	e, err := r.SubmitProtectedCharge("run", "1")
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	if again, err := r.SubmitProtectedCharge("run", "1"); err != nil || !again.Repeat || again.EffectID != e.EffectID {
		t.Fatalf("%v: %s", err, testnode.FormatEffect(again))
	}
	other := testnode.NewProtectedCharge("run", "1")
	other.Payload = events.Raw(strings.Replace(string(other.Payload), "ransom", "invoice", 1))
	_, err = r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: other})
	testnode.WantRefusal(t, err, wire.BindingMismatch)
	r.Stop()
	if found := findFilesContaining(t, r.Dir, testnode.ProtectedNote); found != nil {
		t.Error("the payload can be read in", found)
	}
	if report := testnode.MustAudit(t, r.ReadStoredLog()); report.Protected != 1 {
		t.Errorf("%d protected payloads", report.Protected)
	}
	r.WithStore(func(js jetstream.JetStream) {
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
	s := testnode.NewService(t)
	r := testnode.Start(t, s, testnode.ProtectedPayloadEdits...)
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
			return replacePayload(t, js, ref, []byte(testnode.ProtectedNote))
		}},
	}
	var held []wire.Effect
	for i := range len(damages) + 1 {
		request := testnode.NewProtectedCharge("run", strconv.Itoa(i))
		request.Payload = events.Raw(strings.Replace(string(request.Payload), "quietly", "quietly, "+strconv.Itoa(i), 1))
		e, err := r.UserClient("producer").Prepare(t.Context(), request)
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, e)
	}
	r.Stop()
	refs := map[events.EffectID]string{}
	for _, entry := range r.ReadStoredLog() {
		for _, ev := range entry.Events {
			if p, ok := ev.Data.(events.Prepared); ok {
				refs[ev.EffectID] = p.PayloadRef
			}
		}
	}
	r.WithStore(func(js jetstream.JetStream) {
		for i, d := range damages {
			if err := d.damage(js, refs[held[i].EffectID], refs[held[len(damages)].EffectID]); err != nil {
				t.Fatal(err)
			}
		}
	})
	admitted := func(i int) wire.Effect {
		t.Helper()
		e, err := r.UserClient("producer").Admit(t.Context(), wire.AdmitRequest{EffectID: held[i].EffectID, BindingDigest: held[i].BindingDigest, SealedContext: testnode.NewSealedContext("run", strconv.Itoa(i))})
		if err != nil {
			t.Fatal(err)
		}
		return r.AwaitOutcome(e.EffectID)
	}
	r.Start()
	for i, d := range damages {
		e := admitted(i)
		testnode.WantSettled(t, e, events.OutcomeNoEffect)
		if !strings.Contains(e.Evidence.Detail, d.wantText) {
			t.Errorf("%q, want %q", e.Evidence.Detail, d.wantText)
		}
	}
	s.CheckSends(t, 0)
	r.Stop()

	key := r.OpenHome().PayloadKeyFile()
	if err := os.Rename(key, key+".away"); err != nil {
		t.Fatal(err)
	}
	r.Start()
	if _, err := r.SubmitProtectedCharge("run", "new"); testnode.RefusalCode(err) != wire.Unsupported {
		t.Errorf("%v: a payload was accepted without a key", err)
	}
	e := admitted(len(damages))
	testnode.WantSettled(t, e, events.OutcomeNoEffect)
	if !strings.Contains(e.Evidence.Detail, "payload.xk is missing") {
		t.Errorf("detail = %q, want it to name the missing payload.xk", e.Evidence.Detail)
	}
	if err := os.Rename(key+".away", key); err != nil {
		t.Fatal(err)
	}
	if e, err := r.SubmitProtectedCharge("run", "new"); err != nil || e.Outcome != events.OutcomeSucceeded {
		t.Errorf("%v: the key is back, and the effect is %s", err, testnode.FormatEffect(e))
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
	s := testnode.NewService(t)
	r := testnode.Start(t, s, testnode.ProtectedPayloadEdits...)
	s.SetHandler(testnode.DropConnection)
	e, err := r.SubmitProtectedCharge("run", "1")
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	shred := wire.EffectReasonRequest{EffectID: e.EffectID, Reason: "test"}
	_, err = r.UserClient("operator").Shred(t.Context(), shred)
	testnode.WantRefusal(t, err, wire.IllegalTransition)
	if e, err = r.UserClient("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID}); err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	for _, again := range []bool{false, true} {
		if x, err := r.UserClient("operator").Shred(t.Context(), shred); err != nil || x.Repeat != again {
			t.Fatalf("Shred = %v, %s; want repeat = %t", err, testnode.FormatEffect(x), again)
		}
	}
	if again, err := r.SubmitProtectedCharge("run", "1"); err != nil || !again.Repeat || again.EffectID != e.EffectID {
		t.Fatalf("after shredding: got %v, %s; want a repeat of the effect", err, testnode.FormatEffect(again))
	}
	r.Stop()
	testnode.MustAudit(t, r.ReadStoredLog())
	r.WithStore(func(js jetstream.JetStream) {
		stream, err := js.Stream(t.Context(), wire.PayloadStream)
		if err != nil || stream.CachedInfo().State.Msgs != 0 {
			t.Errorf("%v: want no payload", err)
		}
	})
}

// A protected payload that is submitted through the queue does not leave plaintext in the queue.
func TestProtectedPayloadLeavesNoPlaintextInQueue(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s, testnode.ProtectedPayloadEdits...)
	js, err := jetstream.New(r.UserClient("producer").Conn())
	if err != nil {
		t.Fatal(err)
	}
	bad := testnode.NewProtectedCharge("run", "bad")
	bad.Payload = events.Raw(`{"account":"a-1","amount":"` + testnode.ProtectedNote + `"}`)
	for _, request := range []wire.PrepareRequest{testnode.NewProtectedCharge("run", "1"), bad, testnode.NewProtectedCharge("run", "2")} {
		if _, err := js.Publish(t.Context(), wire.RequestsSubject("main", "producer"), events.CanonicalOf(wire.SubmitRequest{PrepareRequest: request})); err != nil {
			t.Fatal(err)
		}
	}
	testnode.Eventually(t, "both are done", func() bool { n, _ := s.SendStats(); return n == 2 && testnode.IsQueueEmpty(r.Status()) })
	r.Stop()
	if found := findFilesContaining(t, r.Dir, testnode.ProtectedNote); found != nil {
		t.Error("the payload can be read in", found)
	}
}

// If a standby has a copy of the payload key, then after taking over it can recognize the requests
// that the previous leader accepted, and can decrypt their payloads.
func TestNewLeaderDecryptsPayloads(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	x, writer, standby := testnode.StartLeaderAndStandby(t, s, append([]string{"reconcile:\n", allowResubmitEdit}, testnode.ProtectedPayloadEdits...)...)
	key, err := os.ReadFile(writer.OpenHome().PayloadKeyFile())
	if err != nil {
		t.Fatal(err)
	}
	standby.WriteFile("keys/payload.xk", string(key))
	s.SetHandler(testnode.DropConnection)
	e, err := writer.SubmitProtectedCharge("run", "1")
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	producer, operator := writer.NewClient("producer"), writer.NewClient("operator")
	x.FailOver(t, writer, standby)
	s.SetHandler(nil)
	repeated := testnode.MustCall(t, func(ctx context.Context) (wire.Effect, error) {
		return producer.Submit(ctx, wire.SubmitRequest{PrepareRequest: testnode.NewProtectedCharge("run", "1"), Wait: wire.WaitNone})
	})
	if !repeated.Repeat || repeated.EffectID != e.EffectID {
		t.Fatal(testnode.FormatEffect(repeated))
	}
	settled, err := operator.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: e.EffectID, Method: events.MethodResubmitSameKey})
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, settled, events.OutcomeSucceeded)
	checkSendCountForKey(t, s, e.IdempotencyKey, 2)
}

// A payload is deleted automatically once its effect has been in a terminal state for the duration
// set by `payload_keep`.
func TestPayloadExpires(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, testnode.ProtectedPayloadEdits...)
	r.WriteFile("effectd.yaml", "payload_keep: 1ms\n")
	r.Start()
	r.OpenTask("shop", 1000)
	s.SetHandler(testnode.DropConnection)
	lost, err := r.SubmitProtectedCharge("run", "lost")
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantUnknown(t, lost, events.ReasonResponseLost)
	s.SetHandler(nil)
	if e, err := r.SubmitProtectedCharge("run", "1"); err != nil || e.State != wire.StateSettled {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	testnode.Eventually(t, "the settled effect's payload is deleted", func() bool {
		u, err := r.UserClient("operator").Usage(t.Context())
		return err == nil && u.Payloads.Count == 1
	})
	if e, err := r.SubmitProtectedCharge("run", "1"); err != nil || !e.Repeat {
		t.Fatal(err, testnode.FormatEffect(e))
	}
}
