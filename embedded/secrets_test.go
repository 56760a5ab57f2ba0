package embedded_test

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

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Operations for every adapter, whose services echo everything that they receive.
const (
	hushHTTP = `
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
	hushNATS = `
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
	hushExec = `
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
	hushFile = `
name: hush-file
version: 1
input: {type: object, required: [to, text], properties: {to: {type: string}, text: {type: string}}}
resource: box/${payload.to}
exposes: [to]
payload: protected
adapter: {kind: file, root: ROOT, path: "${payload.to}.json"}
`
	hushProgram = "#!/bin/sh\ntee /dev/stderr\n"
)

// These values must never appear: secrets, and the unexposed fields of protected payloads. Neither
// may any digest that would confirm a guess.
const (
	hushToken = "tok-5f0c1e77-never-shown"
	hushOther = "tok-another-also-never-shown"
	hushText  = "meet me at the old mill"
	hushCard  = "4929123412341234"
)

// A leakRig is a ledger that records every reply, so that a test can search them for secrets.
type hush struct {
	*rig
	p    *process
	mu   sync.Mutex
	told strings.Builder
}

// record records a reply.
func (h *hush) tell(answer any, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.told.Write(events.CanonicalOf(answer))
	fmt.Fprintln(&h.told, err)
}

func (h *hush) request(operation, causal string) wire.SubmitRequest {
	payload := `{"to":"` + causal + `","text":"` + hushText + `"}`
	if !strings.Contains(operation, "-") {
		payload = `{"to":"` + causal + `","text":"` + hushText + `","card":` + hushCard + `}`
	}
	return wire.SubmitRequest{Wait: wire.WaitTerminal, TimeoutMS: patience.Milliseconds(), PrepareRequest: wire.PrepareRequest{TaskID: "shop",
		Operation: events.OperationName(operation), Payload: events.Raw(payload), SealedContext: sealed("hush", operation+causal)}}
}

// submit submits an effect, and checks its outcome.
func (h *hush) submit(operation, causal string, want wire.State, outcome events.Outcome) wire.Effect {
	h.Helper()
	e, err := h.p.as(h, h.rig, "producer").Submit(h.Context(), h.request(operation, causal))
	h.tell(e, err)
	if err != nil || e.State != want || e.Outcome != outcome {
		h.Errorf("%s %s: %v %s", operation, causal, err, show(e))
	}
	return e
}

// echo returns a handler that echoes the request's credential and body.
func echo(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "heard %s and %s", r.Header.Get("Authorization"), r.Header.Get("Test-Body"))
	}
}

// newLeakRig serves operations of every adapter in a separate process.
func newHush(t *testing.T, s *service) *hush {
	t.Helper()
	h := &hush{rig: newRig(t, s)}
	outside := t.TempDir()
	program := filepath.Join(outside, "program")
	if err := os.WriteFile(program, []byte(hushProgram), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"hush": fmt.Sprintf(hushHTTP, "hush"), "denied": fmt.Sprintf(hushHTTP, "denied"), "asked": fmt.Sprintf(hushHTTP, "asked"),
		"nats": hushNATS, "exec": hushExec, "file": hushFile} {
		h.write("operations/"+name+".yaml", strings.NewReplacer("URL", s.URL, "PROGRAM", program, "SUM", string(events.DigestBytes([]byte(hushProgram))), "ROOT", outside).Replace(text))
	}
	h.write("policy.cedar", `
permit (principal, action, resource);
forbid (principal, action, resource == Operation::"denied") when { principal in Role::"producer" };
forbid (principal, action == Action::"commit", resource == Operation::"asked");
`)
	h.p = h.serve()
	task := taskRequest("shop", 1000)
	if _, err := h.p.as(t, h.rig, "operator").TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	return h
}

// Secrets and protected payloads appear in no file or reply of the node, for any outcome and any
// caller (SPEC 12, 13, 14).
func TestSecretsNeverShow(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	h := newHush(t, s)
	operator, producer, approver := h.p.as(t, h.rig, "operator"), h.p.as(t, h.rig, "producer"), h.p.as(t, h.rig, "approver")

	// Send without the secret, with it, and with a changed secret, covering every kind of response.
	h.submit("hush", "no-secret", wire.StateSettled, events.OutcomeNoEffect)
	h.write("secrets/HUSH_TOKEN", hushToken+"\n")
	s.answers(echo(http.StatusCreated))
	h.submit("hush", "done", wire.StateSettled, events.OutcomeSucceeded)
	s.answers(echo(http.StatusPaymentRequired))
	h.submit("hush", "failed", wire.StateSettled, events.OutcomeFailed)
	s.answers(echo(http.StatusUnauthorized))
	h.submit("hush", "unclassified", wire.StateUnknown, "")
	s.answers(lose)
	asked, again := h.submit("hush", "lost-asked", wire.StateUnknown, ""), h.submit("hush", "lost-again", wire.StateUnknown, "")
	s.mu.Lock()
	s.query = echo(http.StatusCreated)
	s.mu.Unlock()
	s.answers(echo(http.StatusCreated))
	for id, method := range map[events.EffectID]events.Method{asked.EffectID: events.MethodQuery, again.EffectID: events.MethodResubmitSameKey} {
		e, err := operator.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: id, Method: method})
		h.tell(e, err)
		if err != nil || e.Outcome != events.OutcomeSucceeded {
			t.Errorf("%s: %v %s", method, err, show(e))
		}
	}
	h.write("secrets/HUSH_TOKEN", hushOther+"\n")
	h.submit("hush", "other-secret", wire.StateSettled, events.OutcomeSucceeded)

	// The other adapters.
	ctx, stop := context.WithCancel(t.Context())
	executes := make(chan error, 1)
	executor := h.p.as(t, h.rig, "executor")
	go func() {
		executes <- executor.Execute(ctx, "hush-nats", func(_ context.Context, q wire.ExecRequest) wire.ExecReply {
			return wire.ExecReply{Result: events.CanonicalOf(map[string]string{"heard": string(q.Payload)})}
		})
	}()
	eventually(t, "it has subscribed", func() bool { return executor.Conn().NumSubscriptions() > 0 })
	if err := executor.Conn().FlushTimeout(patience); err != nil {
		t.Fatal(err)
	}
	for _, adapter := range []string{"hush-nats", "hush-exec", "hush-file"} {
		h.submit(adapter, "done", wire.StateSettled, events.OutcomeSucceeded)
	}
	stop()
	if err := take(t, "the executor ends", executes); err != nil {
		t.Error(err)
	}

	// Refusals, and the views that people read.
	_, err := producer.Submit(t.Context(), h.request("denied", "x"))
	h.tell(nil, err)
	refusedWith(t, err, wire.PolicyDenied)
	for _, payload := range []string{`{"to":"x","text":["` + hushText + `"]}`, `{"to":"x","` + hushText + `":1}`, `{"text":"` + hushText + `"}`, `{"to":"x","text":"` + hushText + `","text":1}`} {
		bad := h.request("hush", "bad")
		bad.Payload = events.Raw(payload)
		m, err := producer.Conn().Request(wire.APISubject("main", "producer", wire.EffectSubmit), raw(bad), patience)
		if err != nil || m.Header.Get(wire.HeaderError) == "" {
			t.Fatal(err, string(m.Data))
		}
		h.tell(string(m.Data), nil)
		if _, err := producer.Conn().Request(wire.RequestsSubject("main", "producer"), raw(bad), patience); err != nil {
			t.Fatal(err)
		}
	}
	changed := h.request("hush", "done")
	changed.Payload = events.Raw(`{"to":"done","text":"` + hushText + ` at noon"}`)
	_, err = producer.Submit(t.Context(), changed)
	h.tell(nil, err)
	refusedWith(t, err, wire.BindingMismatch)
	waiting := h.request("asked", "x")
	waiting.Wait = wire.WaitNone
	e, err := producer.Submit(t.Context(), waiting)
	h.tell(e, err)
	pending, err := approver.Pending(t.Context(), wire.PendingRequest{})
	h.tell(pending, err)
	if err != nil || len(pending.Pending) != 1 || string(pending.Pending[0].Exposed) != `{"to":"x"}` {
		t.Errorf("%v: %+v", err, pending)
	}
	queued := h.request("hush", "queued")
	if _, err := producer.Conn().Request(wire.RequestsSubject("main", "producer"), raw(queued), patience); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the queue is empty", func() bool { s, err := operator.Status(t.Context()); return err == nil && drained(s) })
	denials, err := operator.Denials(t.Context(), wire.DenialListRequest{})
	h.tell(denials, err)
	list, err := operator.List(t.Context(), wire.ListRequest{Limit: 100})
	h.tell(list, err)
	for _, e := range list.Items {
		history, err := client.Call[wire.HistoryRequest, wire.History](t.Context(), operator, wire.EffectHistory, wire.HistoryRequest{EffectID: e.EffectID})
		h.tell(history, err)
		h.tell(operator.Response(t.Context(), wire.ResponseRequest{EffectID: e.EffectID}))
	}

	h.p.terminate(t)
	h.searchAll()
}

// encodeRaw encodes a request without validating its payload, which the client library would do.
func raw(r wire.SubmitRequest) []byte {
	payload := r.Payload
	r.Payload = events.Raw(`"PAYLOAD"`)
	return bytes.Replace(events.CanonicalOf(r), []byte(`"PAYLOAD"`), payload, 1)
}

// searchAll searches everything that the node wrote or replied for the secret values.
func (h *hush) searchAll() {
	h.Helper()
	canonical, err := events.Canonicalize(h.request("hush-exec", "done").Payload)
	if err != nil {
		h.Fatal(err)
	}
	h.search(h.p.errs.Bytes(), append(encodings(hushToken, hushOther, hushText, hushCard), string(events.DigestBytes(canonical))))
}

// search fails the test if one of the strings is in the recorded replies, in the output of the
// stopped node, or in its files, streams or projection.
func (h *hush) search(output []byte, never []string) {
	h.Helper()
	if err := os.RemoveAll(filepath.Join(h.dir, "secrets")); err != nil {
		h.Fatal(err)
	}
	search := func(where string, b []byte) {
		for _, text := range never {
			if i := bytes.Index(b, []byte(text)); i >= 0 {
				h.Errorf("%s has %q: … %q …", where, text, b[max(0, i-80):min(len(b), i+80)])
			}
		}
	}
	search("the replies", []byte(h.told.String()))
	search("the node's output", output)
	for _, text := range never {
		if found := traces(h, h.dir, text); found != nil {
			h.Errorf("%q can be read in %v", text, found)
		}
	}
	h.store(func(js jetstream.JetStream) {
		names := js.StreamNames(h.Context())
		for name := range names.Name() {
			stream, err := js.Stream(h.Context(), name)
			if err != nil {
				h.Fatal(err)
			}
			state := stream.CachedInfo().State
			for seq := state.FirstSeq; seq <= state.LastSeq && state.Msgs > 0; seq++ {
				if m, err := stream.GetMsg(h.Context(), seq); err == nil {
					search("stream "+name, fmt.Append(nil, m.Subject, m.Header, string(m.Data)))
				}
			}
		}
	})
	db, err := pebble.Open(h.home().ProjectionDir(), &pebble.Options{ReadOnly: true, Logger: silent{}})
	if err != nil {
		h.Fatal(err)
	}
	defer db.Close()
	records, err := db.NewIter(nil)
	if err != nil {
		h.Fatal(err)
	}
	defer records.Close()
	n := 0
	for records.First(); records.Valid(); records.Next() {
		n++
		search("the projection", append(bytes.Clone(records.Key()), records.Value()...))
	}
	if n == 0 {
		h.Error("the projection is empty")
	}
}

type silent struct{}

func (silent) Infof(string, ...any)  {}
func (silent) Errorf(string, ...any) {}
func (silent) Fatalf(string, ...any) {}

// encodings returns each value as it is, URL-encoded, and in base64 at every alignment.
func encodings(values ...string) (all []string) {
	for _, v := range values {
		all = append(all, v, url.QueryEscape(v))
		for skip := range 3 {
			all = append(all, base64.StdEncoding.EncodeToString([]byte(v[skip:]))[:12])
		}
	}
	return all
}
