package dispatcher

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// httpNoteContract returns an HTTP contract for the "note" test operation. The contract's outcome
// rules record the response as the effect's result.
func httpNoteContract(url, secrets, adapter, settings string) string {
	return fmt.Sprintf(`name: note
version: 2
input: {type: object, properties: {account: {type: string}}}
resource: notes
exposes: [account]
timeout: 2m
secrets: [%s]
adapter: {kind: http, method: POST, url: "%s/notes", %s}
outcomes:
  - {when: response.status == 200, outcome: succeeded, result: response.text}
  - {when: "response.status in [401, 429]", outcome: no_effect, retry: true, result: response.text}
%s
`, secrets, url, adapter, settings)
}

// An httpHarness is a test harness that sends effects through the real HTTP adapter.
type httpHarness struct {
	*harness
	secrets sync.Map
	kept    chan keptResponse
}

type keptResponse struct {
	operation.Response
	outcome   events.Outcome
	truncated bool
}

func newHTTPHarness(t *testing.T, contract string, secrets map[string]string) *httpHarness {
	h := &httpHarness{harness: newHarness(t, contract), kept: make(chan keptResponse, 16)}
	for name, value := range secrets {
		h.secrets.Store(name, value)
	}
	h.cfg.Now, h.cfg.Adapters = time.Now, map[string]Adapter{"http": NewHTTP(time.Now)}
	h.cfg.Secret = func(name string) (string, bool) {
		value, ok := h.secrets.Load(name)
		text, _ := value.(string)
		return text, ok
	}
	h.cfg.KeepResponse = func(e *aggregate.Effect, _ *operation.Contract, outcome events.Outcome, _ int, scrub func() operation.Response, truncated bool) {
		if h.effect(e.ID).Settled != nil {
			t.Error("the response is kept after the outcome is reported")
		}
		h.kept <- keptResponse{scrub(), outcome, truncated}
	}
	return h
}

func (h *httpHarness) submitAndCheckOutcome(causal events.CausalID, outcome events.Outcome) *events.Settled {
	h.Helper()
	got := h.awaitSettled(h.submit("note", causal))
	if got.Outcome != outcome {
		h.Fatalf("step %s: %+v", causal, got)
	}
	return got
}

func (h *httpHarness) assertLogDoesNotContain(values ...string) {
	h.Helper()
	entries, err := h.log.Read(h.Context(), 1, 1000)
	if err != nil || len(entries) == 0 {
		h.Fatal(err)
	}
	for _, entry := range entries {
		for _, value := range values {
			if text := string(events.CanonicalOf(entry.Entry)); strings.Contains(text, value) {
				h.Errorf("entry %d contains %q", entry.Seq, value)
			}
		}
	}
}

func startHTTPServer(t *testing.T, handle http.HandlerFunc) *httptest.Server {
	s := httptest.NewServer(handle)
	t.Cleanup(s.Close)
	return s
}

// An OAuth token is fetched before the effect is claimed, and is then cached. If the service echoes
// the token, it is scrubbed. A 401 response evicts the token from the cache, but does not cause the
// request to be sent again (invariant D9).
func TestOAuthTokenIsCachedAndScrubbed(t *testing.T) {
	t.Parallel()
	var h *httpHarness
	var issued, requests atomic.Int64
	s := startHTTPServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/token" {
			h.record("token")
			_, _ = fmt.Fprintf(w, `{"access_token":"minted-%d","expires_in":3600}`, issued.Add(1))
			return
		}
		bearer := r.Header.Get("Authorization")
		if h.record(bearer); requests.Add(1) == 2 {
			w.Header().Set("X-Echo", bearer)
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = io.WriteString(w, bearer+" "+base64.StdEncoding.EncodeToString([]byte("minted-1")))
	})
	h = newHTTPHarness(t, httpNoteContract(s.URL, "CLIENT_SECRET", `auth: {kind: oauth2, token_url: "`+s.URL+`/token", client_id: billing, client_secret: CLIENT_SECRET}`, ""),
		map[string]string{"CLIENT_SECRET": "hush-hush"})
	h.log.After = func(e events.Stored) error {
		if e.Events[0].Type == events.TypeDispatched {
			h.record("claim")
		}
		return nil
	}
	h.startDispatcher()
	h.submitAndCheckOutcome("1", events.OutcomeSucceeded)
	h.submitAndCheckOutcome("2", events.OutcomeNoEffect)
	h.submitAndCheckOutcome("3", events.OutcomeSucceeded)
	h.wantTrace("token", "claim", "Bearer minted-1", "claim", "Bearer minted-1", "token", "claim", "Bearer minted-2")
	kept := receive(t, "the kept response", h.kept)
	if kept.Status != 401 || kept.Headers["x-echo"] != "Bearer [secret]" || !strings.HasPrefix(string(kept.Body), "Bearer [secret] [secret]") || len(h.kept) > 0 {
		t.Errorf("kept %+v, body %s", kept, kept.Body)
	}
	h.assertLogDoesNotContain("minted-", "bWludGVkLT", "hush-hush")
}

func TestRequestIsNotSentIfTokenFetchFails(t *testing.T) {
	t.Parallel()
	s := startHTTPServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/token" {
			t.Error("the service received the request")
		}
		http.Error(w, r.Header.Get("Authorization"), http.StatusInternalServerError)
	})
	text := httpNoteContract(s.URL, "KEY", `auth: {kind: oauth2, token_url: "`+s.URL+`/token", client_id: billing, client_secret: KEY}`, "")
	h := newHTTPHarness(t, text, map[string]string{"KEY": "hush-hush"})
	h.startDispatcher()
	if got := h.submitAndCheckOutcome("1", events.OutcomeNoEffect); got.Reason != events.ReasonNotSent || !strings.Contains(got.Evidence.Detail, "token endpoint responded with status 500") {
		t.Errorf("%+v", got)
	}
	e := h.effect(h.submit("note", "1"))
	payload, _ := e.PlainPayload()
	_, err := Again(t.Context(), NewHTTP(time.Now), e, payload, rehearsal.Contract(text), h.cfg.Secret, time.Now().Add(time.Minute))
	if !errors.As(err, new(aggregate.NotSent)) {
		t.Errorf("resubmission: %v", err)
	}
}

// While a secret is being rotated, each effect is sent with the value of the secret that its permit
// was issued for (invariant D9).
func TestSecretRotationUsesValueBoundToPermit(t *testing.T) {
	t.Parallel()
	var h *httpHarness
	s := startHTTPServer(t, func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		h.record(user + " " + password)
		_, _ = io.WriteString(w, r.Header.Get("Authorization"))
	})
	h = newHTTPHarness(t, httpNoteContract(s.URL, "KEY", "auth: {kind: basic, user: me, password: KEY}", "concurrency: 1"), map[string]string{"KEY": "oldest"})
	lost := h.submit("note", "1")
	h.secrets.Store("KEY", "previous")
	h.submit("note", "2")
	h.secrets.Store("KEY.previous", "previous")
	h.secrets.Store("KEY", "current")
	h.startDispatcher()
	h.submitAndCheckOutcome("2", events.OutcomeSucceeded)
	if got := h.submitAndCheckOutcome("3", events.OutcomeSucceeded); string(got.Evidence.Result) != `"Basic [secret]"` {
		t.Errorf("result %s", got.Evidence.Result)
	}
	if got := h.awaitSettled(lost); got.Reason != events.ReasonCredentialChanged {
		t.Errorf("settlement = %+v, want the reason credential_changed", got)
	}
	h.wantTrace("me previous", "me current")
}

// Mutual TLS works with a private CA. Sessions and connections are shared only between requests
// that use the same secrets.
func TestMutualTLS(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		adapter, settings    string
		connections, resumed int64
	}{
		{"", "", 3, 1},
		{"", "on_unreachable: wait", 3, 1},
		{", keep_alive: 10m", "", 2, 0},
	} {
		var connections, resumed atomic.Int64
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.TLS.DidResume {
				resumed.Add(1)
			}
		}))
		s.TLS, s.Config.ErrorLog = &tls.Config{ClientAuth: tls.RequireAnyClientCert}, log.New(io.Discard, "", 0)
		s.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context { connections.Add(1); return ctx }
		s.StartTLS()
		defer s.Close()
		key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		cert := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
		h := newHTTPHarness(t, httpNoteContract(s.URL, "CA, CERT, KEY", "tls: {ca: CA, cert: CERT, key: KEY}"+tc.adapter, tc.settings),
			map[string]string{"CA": cert, "CERT": cert, "KEY": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))})
		h.startDispatcher()
		h.submitAndCheckOutcome("1", events.OutcomeSucceeded)
		h.submitAndCheckOutcome("2", events.OutcomeSucceeded)
		h.secrets.Store("CERT", cert+"\n")
		h.submitAndCheckOutcome("3", events.OutcomeSucceeded)
		if got := [2]int64{connections.Load(), resumed.Load()}; got != [2]int64{tc.connections, tc.resumed} {
			t.Errorf("%+v: got %v", tc, got)
		}
		h.secrets.Store("KEY", "not-a-key")
		if got := h.submitAndCheckOutcome("4", events.OutcomeNoEffect); got.Reason != events.ReasonUnsendable {
			t.Errorf("%+v", got)
		}
		h.assertLogDoesNotContain("not-a-key")
	}
}

func TestOversizedResponseIsTruncatedAndStored(t *testing.T) {
	t.Parallel()
	s := startHTTPServer(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 2<<20)) })
	h := newHTTPHarness(t, httpNoteContract(s.URL, "", "", "return_response: true"), nil)
	h.startDispatcher()
	h.submit("note", "1")
	if kept := receive(t, "the kept response", h.kept); !kept.truncated || kept.outcome != "" || kept.Status != 200 || len(kept.Body) < 1<<20 {
		t.Errorf("kept %d bytes of status %d, outcome %q", len(kept.Body), kept.Status, kept.outcome)
	}
}

// reportRejectingLedger wraps a ledger and fails every attempt to report a result with an
// "unavailable" error.
type reportRejectingLedger struct{ *ledger.Ledger }

func (l reportRejectingLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if _, ok := c.(aggregate.Report); ok {
		return ledger.Outcome{}, errors.New("unavailable")
	}
	return l.Ledger.Do(ctx, who, c)
}

// A reportSpy records the most recently reported result.
type reportSpy struct {
	*ledger.Ledger
	result *aggregate.Result
}

func (s reportSpy) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if r, ok := c.(aggregate.Report); ok {
		*s.result = r.Result
	}
	return s.Ledger.Do(ctx, who, c)
}

// The retry flag, the Retry-After delay and the result value are all preserved when a result is
// written to the spool and replayed after a restart (invariant D5).
func TestSpooledResultSurvivesRestart(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("x", events.MaxResult-2)
	s := startHTTPServer(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "7")
		w.WriteHeader(http.StatusTooManyRequests)
		_, _ = io.WriteString(w, text)
	})
	h := newHTTPHarness(t, httpNoteContract(s.URL, "", "", ""), nil)
	h.client = reportRejectingLedger{h.ledger}
	_, stop := h.startDispatcher()
	id := h.submit("note", "1")
	h.eventually("the result is spooled", func() bool { return h.spool.Len() == 1 })
	var got aggregate.Result
	replayed := reportSpy{h.ledger, &got}
	if err := errors.Join(stop(), New(h.cfg, replayed, h, h.spool).Replay(t.Context())); err != nil {
		t.Fatal(err)
	}
	if h.effect(id).Settled == nil || !got.Retry || got.RetryAfterMS != 7000 || string(got.Evidence.Result) != `"`+text+`"` {
		t.Errorf("retry %t after %d ms, result of %d bytes", got.Retry, got.RetryAfterMS, len(got.Evidence.Result))
	}
}

// If a result value is too large for the spool, the value is dropped but the outcome is kept
// (invariant D5).
func TestOutcomeIsSpooledWhenResultIsTooLarge(t *testing.T) {
	t.Parallel()
	b := newHarness(t)
	b.client = reportRejectingLedger{b.ledger}
	b.fire = func(context.Context, Send, time.Time) aggregate.Result {
		r := successResult()
		r.Evidence.Result = events.CanonicalOf(strings.Repeat("x", 64<<10))
		return r
	}
	_, stop := b.startDispatcher()
	id := b.submit("charge", "1")
	b.eventually("the result is spooled", func() bool { return b.spool.Len() == 1 })
	if err := errors.Join(stop(), New(b.cfg, b.ledger, b, b.spool).Replay(t.Context())); err != nil {
		t.Fatal(err)
	}
	if got := b.effect(id).Settled; got.Outcome != events.OutcomeSucceeded {
		t.Errorf("%+v", got)
	}
}

// A retry is sent with the effect ID of the first attempt, so that every attempt of a step sends an
// identical request.
func TestRetrySendsFirstEffectID(t *testing.T) {
	var h *httpHarness
	s := startHTTPServer(t, func(_ http.ResponseWriter, r *http.Request) { h.record(r.Header.Get("X-Effect")) })
	c := rehearsal.Contract(httpNoteContract(s.URL, "", `headers: {X-Effect: "${effect_id}"}`, ""))
	h = &httpHarness{harness: &harness{TB: t}}
	payload, _ := operation.ParsePayload([]byte(`{}`))
	send := Send{EffectID: "SECOND", Contract: c, Payload: payload, Binding: events.Binding{Retry: &events.Retry{FirstEffectID: "FIRST"}}}
	shot, err := NewHTTP(time.Now).Render(send)
	if err != nil {
		t.Fatal(err)
	}
	shot.Fire(t.Context(), time.Now().Add(time.Minute))
	if h.wantTrace("FIRST"); !slices.Contains(programEnv(send, time.Now()), "EFFECTD_EFFECT_ID=FIRST") {
		t.Error(programEnv(send, time.Now()))
	}
}

func TestMaskedCallHidesCredentials(t *testing.T) {
	for auth, want := range map[string]string{
		"{kind: basic, user: me, password: KEY}":                                              "Basic base64(me:[secret KEY])",
		`{kind: oauth2, token_url: "http://127.0.0.1:1/", client_id: me, client_secret: KEY}`: "Bearer [OAuth token]",
		"{kind: aws_sigv4, service: s3, region: r, access_key_id: KEY, secret_access_key: KEY}": "AWS4-HMAC-SHA256 Credential=[secret KEY]/19700101/r/s3/aws4_request, " +
			"SignedHeaders=content-length;content-type;host;idempotency-key;x-amz-content-sha256;x-amz-date, Signature=[signature]",
	} {
		payload, _ := operation.ParsePayload([]byte(`{}`))
		call, err := rehearsal.Contract(httpNoteContract("http://127.0.0.1:1", "KEY", "auth: "+auth, "")).HTTPSend(operation.Input{Payload: payload, Secret: MaskedSecret})
		if err == nil {
			call, err = MaskedCall(call, time.Unix(0, 0))
		}
		if err != nil || !slices.Contains(call.Header, [2]string{"Authorization", want}) {
			t.Errorf("%s: %v, %v", auth, call.Header, err)
		}
	}
}

// The result of an effect with a protected payload is sealed before it is reported. If the result
// cannot be sealed, it is dropped (invariant D9).
func TestProtectedResultIsSealed(t *testing.T) {
	r := successResult()
	r.Evidence.Result = events.Raw(`"private"`)
	ready := renderedSend{contract: rehearsal.Letter(), nonce: "nonce"}
	if got := ready.sanitizeResult(r).Evidence; got.Result != nil || got.ResultSealed != "" {
		t.Errorf("without a sealer: %+v", got)
	}
	ready.seal = func(result events.Raw) string { return "sealed " + string(result) }
	if got := ready.sanitizeResult(r).Evidence; got.Result != nil || got.ResultSealed != `sealed "private"` {
		t.Errorf("%+v", got)
	}
}

// When a payload refers to another effect, the request uses the referenced values that are recorded
// in the binding, regardless of where the payload is stored.
func TestRequestUsesReferenceValuesFromBinding(t *testing.T) {
	t.Parallel()
	var h *httpHarness
	s := startHTTPServer(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		h.record(r.URL.Path + " " + string(body))
		_, _ = io.WriteString(w, "ch_7")
	})
	note := strings.Replace(httpNoteContract(s.URL, "", "", ""), "outcome: succeeded,", "outcome: succeeded, provider_ref: response.text,", 1)
	h = newHTTPHarness(t, note, nil)
	h.do(events.SystemActor, aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	h.do(events.SystemActor, aggregate.RegisterOperation{Contract: rehearsal.Contract(`name: refund
version: 1
input: {type: object, required: [charge], properties: {charge: {type: string, format: effect-ref}}}
resource: refunds
exposes: [charge]
timeout: 2m
adapter: {kind: http, method: POST, url: "` + s.URL + `/${references.charge.provider_ref}/refunds", body: references.charge.result}
outcomes: [{when: response.status == 200, outcome: succeeded}]
`)})
	h.cfg.Payload = func(_ context.Context, e *aggregate.Effect) (operation.Payload, error) {
		// Return the payload without its reference values, as happens for a protected payload.
		return operation.ParsePayload(e.Prepared.Payload)
	}
	h.startDispatcher()
	charge := h.submit("note", "1")
	h.awaitSettled(charge)
	h.awaitSettled(h.do(rehearsal.Producer.Actor(), rehearsal.Submit(rehearsal.Producer, "refund", `{"charge":"`+string(charge)+`"}`, "run", "2")).EffectID)
	h.wantTrace(`/notes {"account":"a","amount":100}`, `/ch_7/refunds "ch_7"`)
}

// Creating a sealer requires reading the protected payload again, so the dispatcher creates one
// only if the contract defines a result that needs to be sealed.
func TestSealerIsCreatedOnlyIfContractDefinesResult(t *testing.T) {
	for text, want := range map[string]bool{"outcome: succeeded": false, "outcome: succeeded, result: response.text": true} {
		b := newHarness(t, strings.Replace(rehearsal.Letter().Text, "outcome: succeeded", text, 1))
		b.do(events.SystemActor, aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
		submit := rehearsal.Submit(rehearsal.Producer, "letter", `{"to":"bob","text":"hush"}`, "run", "1")
		submit.Sealing = rehearsal.Sealing(&submit.Request)
		submit.Sealing.Stored = true
		var called atomic.Bool
		b.cfg.Payload = func(context.Context, *aggregate.Effect) (operation.Payload, error) { return submit.Payload, nil }
		b.cfg.ResultSealer = func(context.Context, *aggregate.Effect) (func(events.Raw) string, error) {
			called.Store(true)
			return nil, nil
		}
		b.startDispatcher()
		if got := b.awaitSettled(b.do(rehearsal.Producer.Actor(), submit).EffectID); got.Outcome != events.OutcomeSucceeded || called.Load() != want {
			t.Errorf("%s: %+v, sealer created: %t", text, got, called.Load())
		}
	}
}
