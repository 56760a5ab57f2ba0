package effecttest

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// There is one contract for each adapter. The services behind these contracts echo everything that
// they receive.
const (
	echoHTTPContract = `
name: %s
version: 1
input: {type: object, required: [to], additionalProperties: false, properties: {to: {type: string}, text: {type: string}, card: {type: integer}}}
resource: box/${payload.to}
exposes: [to]
payload: protected
timeout: 20s
secrets: [HUSH_TOKEN]
adapter: {kind: http, method: POST, url: URL/charges, headers: {Authorization: "Bearer ${secret.HUSH_TOKEN}"}, body: "{'letter': payload, 'key': secret.HUSH_TOKEN}"}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 201, outcome: succeeded, provider_ref: response.text}
  - {when: response.status == 402, outcome: failed, provider_ref: response.text}
reconcile:
  query: {method: GET, url: "URL/charges?key=${idempotency_key}", headers: {Authorization: "Bearer ${secret.HUSH_TOKEN}"}}
  rules:
    - {when: response.status == 201, outcome: succeeded, provider_ref: response.text}
    - {when: response.status == 200, not_found: true}
  resubmit_same_key: true
`
	echoNATSContract = `
name: hush-nats
version: 1
input: {type: object, required: [to, text], properties: {to: {type: string}, text: {type: string}}}
resource: box/${payload.to}
exposes: [to]
payload: protected
timeout: 20s
adapter: {kind: nats}
outcomes:
  - {when: response.status == 0, outcome: succeeded, provider_ref: response.json.result.heard}
`
	echoExecContract = `
name: hush-exec
version: 1
input: {type: object, required: [to, text], properties: {to: {type: string}, text: {type: string}}}
resource: box/${payload.to}
exposes: [to]
payload: protected
timeout: 20s
adapter: {kind: exec, argv: [PROGRAM], sha256: SUM}
outcomes:
  - {when: response.status == 0, outcome: succeeded, provider_ref: 'response.headers["stderr"] + response.text'}
`
	echoFileContract = `
name: hush-file
version: 1
input: {type: object, required: [to, text], properties: {to: {type: string}, text: {type: string}}}
resource: box/${payload.to}
exposes: [to]
payload: protected
adapter: {kind: file, root: ROOT, path: "${payload.to}.json"}
`
	echoProgram = "#!/bin/sh\ntee /dev/stderr\n"
)

// These values are used as secrets and as unexposed fields of protected payloads, so they must
// never appear in any output. The output also must not contain a digest that would let someone
// confirm a guess at one of the values.
const (
	secretToken      = "tok-5f0c1e77-never-shown"
	otherSecretToken = "tok-another-also-never-shown"
	secretText       = "meet me at the old mill"
	secretCardNumber = "4929123412341234"
)

// A leakFixture is a fixture that records every reply, so that a test can search the replies for
// secrets.
type leakFixture struct {
	*testnode.Fixture
	p       *testnode.Process
	mu      sync.Mutex
	replies strings.Builder
}

// recordReply saves a reply and its error, so that they can be searched for secrets later.
func (lr *leakFixture) recordReply(answer any, err error) {
	lr.mu.Lock()
	defer lr.mu.Unlock()
	lr.replies.Write(events.CanonicalOf(answer))
	fmt.Fprintln(&lr.replies, err)
}

func (lr *leakFixture) newSubmitRequest(operation, causal string) wire.SubmitRequest {
	payload := `{"to":"` + causal + `","text":"` + secretText + `"}`
	if !strings.Contains(operation, "-") {
		payload = `{"to":"` + causal + `","text":"` + secretText + `","card":` + secretCardNumber + `}`
	}
	return wire.SubmitRequest{Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds(), PrepareRequest: wire.PrepareRequest{TaskID: "shop",
		Operation: events.OperationName(operation), Payload: events.Raw(payload), SealedContext: testnode.NewSealedContext("hush", operation+causal)}}
}

// submit submits an effect, and checks its outcome.
func (lr *leakFixture) submit(operation, causal string, want wire.State, outcome events.Outcome) wire.Effect {
	lr.Helper()
	e, err := lr.p.ConnectAsUser(lr, lr.Fixture, "producer").Submit(lr.Context(), lr.newSubmitRequest(operation, causal))
	lr.recordReply(e, err)
	if err != nil || e.State != want || e.Outcome != outcome {
		lr.Errorf("%s %s: %v %s", operation, causal, err, testnode.FormatEffect(e))
	}
	return e
}

// echoHandler returns a handler that echoes the request's credential and body.
func echoHandler(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "heard %s and %s", r.Header.Get("Authorization"), testnode.PeekBody(r))
	}
}

// newLeakFixture starts a node in a separate process, with operations that cover every adapter.
func newLeakFixture(t *testing.T, s *testnode.Service) *leakFixture {
	t.Helper()
	h := &leakFixture{Fixture: testnode.New(t, s)}
	outside := t.TempDir()
	program := filepath.Join(outside, "program")
	if err := os.WriteFile(program, []byte(echoProgram), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"hush": fmt.Sprintf(echoHTTPContract, "hush"), "denied": fmt.Sprintf(echoHTTPContract, "denied"), "asked": fmt.Sprintf(echoHTTPContract, "asked"),
		"nats": echoNATSContract, "exec": echoExecContract, "file": echoFileContract} {
		h.WriteFile("operations/"+name+".yaml", strings.NewReplacer("URL", s.URL, "PROGRAM", program, "SUM", string(events.DigestBytes([]byte(echoProgram))), "ROOT", outside).Replace(text))
	}
	h.WriteFile("policy.cedar", `
permit (principal, action, resource);
forbid (principal, action, resource == Operation::"denied") when { principal in Role::"producer" };
forbid (principal, action == Action::"commit", resource == Operation::"asked");
`)
	h.p = h.Serve()
	task := testnode.NewTaskOpenRequest("shop", 1000)
	if _, err := h.p.ConnectAsUser(t, h.Fixture, "operator").TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	return h
}

// Secrets and protected payloads never appear in any of the node's files or replies, regardless of
// the effect's outcome or who the caller is (specification sections 12, 13, 14).
func TestSecretsNeverLeak(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	h := newLeakFixture(t, s)
	operator, producer, approver := h.p.ConnectAsUser(t, h.Fixture, "operator"), h.p.ConnectAsUser(t, h.Fixture, "producer"), h.p.ConnectAsUser(t, h.Fixture, "approver")

	// Submit effects before the secret is set, after it is set, and after it has changed. Together,
	// they cover every kind of response.
	h.submit("hush", "no-secret", wire.StateSettled, events.OutcomeNoEffect)
	h.WriteFile("secrets/HUSH_TOKEN", secretToken+"\n")
	s.SetHandler(echoHandler(http.StatusCreated))
	h.submit("hush", "done", wire.StateSettled, events.OutcomeSucceeded)
	s.SetHandler(echoHandler(http.StatusPaymentRequired))
	h.submit("hush", "failed", wire.StateSettled, events.OutcomeFailed)
	s.SetHandler(echoHandler(http.StatusUnauthorized))
	h.submit("hush", "unclassified", wire.StateUnknown, "")
	s.SetHandler(testnode.DropConnection)
	asked, again := h.submit("hush", "lost-asked", wire.StateUnknown, ""), h.submit("hush", "lost-again", wire.StateUnknown, "")
	s.SetQueryHandler(echoHandler(http.StatusCreated))
	s.SetHandler(echoHandler(http.StatusCreated))
	for id, method := range map[events.EffectID]events.Method{asked.EffectID: events.MethodQuery, again.EffectID: events.MethodResubmitSameKey} {
		e, err := operator.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: id, Method: method})
		h.recordReply(e, err)
		if err != nil || e.Outcome != events.OutcomeSucceeded {
			t.Errorf("%s: got %v, %s; want succeeded", method, err, testnode.FormatEffect(e))
		}
	}
	h.WriteFile("secrets/HUSH_TOKEN", otherSecretToken+"\n")
	h.submit("hush", "other-secret", wire.StateSettled, events.OutcomeSucceeded)

	// Exercise the other adapters.
	ctx, stop := context.WithCancel(t.Context())
	executes := make(chan error, 1)
	executor := h.p.ConnectAsUser(t, h.Fixture, "executor")
	go func() {
		executes <- executor.Execute(ctx, "hush-nats", func(_ context.Context, q wire.ExecRequest) wire.ExecReply {
			return wire.ExecReply{Result: events.CanonicalOf(map[string]string{"heard": string(q.Payload)})}
		})
	}()
	testnode.Eventually(t, "it has subscribed", func() bool { return executor.Conn().NumSubscriptions() > 0 })
	if err := executor.Conn().FlushTimeout(testnode.WaitTimeout); err != nil {
		t.Fatal(err)
	}
	for _, adapter := range []string{"hush-nats", "hush-exec", "hush-file"} {
		h.submit(adapter, "done", wire.StateSettled, events.OutcomeSucceeded)
	}
	stop()
	if err := testnode.Receive(t, "the executor ends", executes); err != nil {
		t.Error(err)
	}

	// Exercise refusals and the human-readable views.
	_, err := producer.Submit(t.Context(), h.newSubmitRequest("denied", "x"))
	h.recordReply(nil, err)
	testnode.WantRefusal(t, err, wire.PolicyDenied)
	for _, payload := range []string{`{"to":"x","text":["` + secretText + `"]}`, `{"to":"x","` + secretText + `":1}`, `{"text":"` + secretText + `"}`, `{"to":"x","text":"` + secretText + `","text":1}`} {
		bad := h.newSubmitRequest("hush", "bad")
		bad.Payload = events.Raw(payload)
		m, err := producer.Conn().Request(wire.APISubject("main", "producer", wire.EffectSubmit), encodeWithoutValidation(bad), testnode.WaitTimeout)
		if err != nil || m.Header.Get(wire.HeaderError) == "" {
			t.Fatalf("got %v, %s; want an error reply", err, string(m.Data))
		}
		h.recordReply(string(m.Data), nil)
		if _, err := producer.Conn().Request(wire.RequestsSubject("main", "producer"), encodeWithoutValidation(bad), testnode.WaitTimeout); err != nil {
			t.Fatal(err)
		}
	}
	changed := h.newSubmitRequest("hush", "done")
	changed.Payload = events.Raw(`{"to":"done","text":"` + secretText + ` at noon"}`)
	_, err = producer.Submit(t.Context(), changed)
	h.recordReply(nil, err)
	testnode.WantRefusal(t, err, wire.BindingMismatch)
	waiting := h.newSubmitRequest("asked", "x")
	waiting.Wait = wire.WaitNone
	e, err := producer.Submit(t.Context(), waiting)
	h.recordReply(e, err)
	pending, err := approver.Pending(t.Context(), wire.PendingRequest{})
	if err != nil || len(pending.Pending) != 1 || string(pending.Pending[0].Exposed) != `{"to":"x"}` || !strings.Contains(string(pending.Pending[0].Payload), secretText) {
		t.Fatalf("got %v, %+v; want one pending effect with its payload, which exposes only the field to", err, pending)
	}
	pending.Pending[0].Payload = nil // the only member that may have it
	h.recordReply(pending, err)
	queued := h.newSubmitRequest("hush", "queued")
	if _, err := producer.Conn().Request(wire.RequestsSubject("main", "producer"), encodeWithoutValidation(queued), testnode.WaitTimeout); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the queue is empty", func() bool { s, err := operator.Status(t.Context()); return err == nil && testnode.IsQueueEmpty(s) })
	denials, err := operator.Denials(t.Context(), wire.DenialListRequest{})
	h.recordReply(denials, err)
	list, err := operator.List(t.Context(), wire.ListRequest{Limit: 100})
	h.recordReply(list, err)
	for _, e := range list.Items {
		history, err := client.Call[wire.HistoryRequest, wire.History](t.Context(), operator, wire.EffectHistory, wire.HistoryRequest{EffectID: e.EffectID})
		h.recordReply(history, err)
		h.recordReply(operator.Response(t.Context(), wire.ResponseRequest{EffectID: e.EffectID}))
	}

	h.p.Terminate(t)
	h.checkNoSecretsLeaked()
}

// encodeWithoutValidation encodes a request directly, bypassing the client library's payload
// validation.
func encodeWithoutValidation(r wire.SubmitRequest) []byte {
	payload := r.Payload
	r.Payload = events.Raw(`"PAYLOAD"`)
	return bytes.Replace(events.CanonicalOf(r), []byte(`"PAYLOAD"`), payload, 1)
}

// checkNoSecretsLeaked searches the node's files, output and replies for the secret values.
func (lr *leakFixture) checkNoSecretsLeaked() {
	lr.Helper()
	canonical, err := events.Canonicalize(lr.newSubmitRequest("hush-exec", "done").Payload)
	if err != nil {
		lr.Fatal(err)
	}
	lr.checkStringsAbsent(lr.p.ErrorOutput.Bytes(), append(encodedForms(secretToken, otherSecretToken, secretText, secretCardNumber), string(events.DigestBytes(canonical))))
}

// checkStringsAbsent fails the test if any of the strings in `never` appears in the recorded
// replies, or in the stopped node's output, files, streams or projection.
func (lr *leakFixture) checkStringsAbsent(output []byte, never []string) {
	lr.Helper()
	if err := os.RemoveAll(filepath.Join(lr.Dir, "secrets")); err != nil {
		lr.Fatal(err)
	}
	search := func(where string, b []byte) {
		for _, text := range never {
			if i := bytes.Index(b, []byte(text)); i >= 0 {
				lr.Errorf("%s has %q: … %q …", where, text, b[max(0, i-80):min(len(b), i+80)])
			}
		}
	}
	search("the replies", []byte(lr.replies.String()))
	search("the node's output", output)
	for _, text := range never {
		if found := findFilesContaining(lr, lr.Dir, text); found != nil {
			lr.Errorf("%q can be read in %v", text, found)
		}
	}
	lr.WithStore(func(js jetstream.JetStream) {
		names := js.StreamNames(lr.Context())
		for name := range names.Name() {
			stream, err := js.Stream(lr.Context(), name)
			if err != nil {
				lr.Fatal(err)
			}
			state := stream.CachedInfo().State
			for seq := state.FirstSeq; seq <= state.LastSeq && state.Msgs > 0; seq++ {
				if m, err := stream.GetMsg(lr.Context(), seq); err == nil {
					search("stream "+name, fmt.Append(nil, m.Subject, m.Header, string(m.Data)))
				}
			}
		}
	})
	db, err := pebble.Open(lr.OpenHome().ProjectionDir(), &pebble.Options{ReadOnly: true, Logger: discardLogger{}})
	if err != nil {
		lr.Fatal(err)
	}
	defer db.Close()
	records, err := db.NewIter(nil)
	if err != nil {
		lr.Fatal(err)
	}
	defer records.Close()
	n := 0
	for records.First(); records.Valid(); records.Next() {
		n++
		search("the projection", append(bytes.Clone(records.Key()), records.Value()...))
	}
	if n == 0 {
		lr.Error("the projection is empty")
	}
}

type discardLogger struct{}

func (discardLogger) Infof(string, ...any)  {}
func (discardLogger) Errorf(string, ...any) {}
func (discardLogger) Fatalf(string, ...any) {}

// encodedForms returns each value verbatim, URL-encoded, and base64-encoded at every alignment.
func encodedForms(values ...string) (all []string) {
	for _, v := range values {
		all = append(all, v, url.QueryEscape(v))
		for skip := range 3 {
			all = append(all, base64.StdEncoding.EncodeToString([]byte(v[skip:]))[:12])
		}
	}
	return all
}
