package effecttest

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// authContract is a contract that copies the service's whole response into the effect's evidence
// and result, and also stores the response itself.
const authContract = `
name: NAME
version: 1
input: {type: object, required: [to, text], properties: {to: {type: string}, text: {type: string}}}
resource: box/${payload.to}
exposes: [to]
payload: PAYLOAD
return_response: true
timeout: 60s
secrets: SECRETS
adapter: {kind: http, method: POST, url: URL/charges, auth: AUTH}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch: rejected}
outcomes:
  - {when: response.status == 201, outcome: succeeded, provider_ref: response.json.authorization, result: response.json}
  - {when: response.status == 402, outcome: failed, result: response.json}
reconcile:
  query: {method: GET, url: "URL/charges?key=${idempotency_key}"}
  rules:
    - {when: response.status == 201, outcome: succeeded, result: response.json}
`

// These values contain characters that are altered by URL, JSON and base64 encoding.
const (
	authUser         = "account-7f3a9c21"
	authPassword     = "pass/word+5e1d=never?shown"
	authToken        = "access/token+90b4=never?shown"
	authSessionToken = "session/token+2c8e=never?shown"
	authCookie       = "cookie-61fa-never-kept"
	echoedMarker     = "the service echoes"
	authKeyID        = "AKIDEXAMPLE4D1C9B"
)

// echoCredentials returns a handler that echoes the request's credentials and body in several
// encodings.
func echoCredentials(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		all := strings.Join([]string{password, r.PostFormValue("client_secret"), token, r.Header.Get("X-Amz-Security-Token")}, " ")
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Set-Cookie", "session="+authCookie)
		w.Header().Set("X-Echo", all)
		w.WriteHeader(status)
		_, _ = w.Write(events.CanonicalOf(map[string]string{
			"marker": echoedMarker, "authorization": r.Header.Get("Authorization"), "error": all, "error_description": all,
			"base64": base64.StdEncoding.EncodeToString([]byte(all)), "url": url.QueryEscape(all), "body": testnode.PeekBody(r),
		}))
	}
}

// Passwords, keys and tokens must not leak with any kind of authentication, even if the service
// echoes all of them. The test searches for them in replies, results, stored responses, traces, and
// the node's output and storage.
//
// A protected payload field may appear only in a result that is decrypted for an authorized reader.
func TestCredentialsNeverLeak(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ secrets, auth, proof string }{
		"basic": {"[AUTH_USER, AUTH_PASSWORD]", "{kind: basic, user: AUTH_USER, password: AUTH_PASSWORD}",
			base64.StdEncoding.EncodeToString([]byte(authUser + ":" + authPassword))},
		"oauth2": {"[AUTH_PASSWORD]", `{kind: oauth2, token_url: "TOKENS", client_id: billing, client_secret: AUTH_PASSWORD}`, authToken},
		"sigv4": {"[AUTH_KEY_ID, AUTH_PASSWORD, AUTH_SESSION]", "{kind: aws_sigv4, service: s3, region: us-east-1, " +
			"access_key_id: AUTH_KEY_ID, secret_access_key: AUTH_PASSWORD, session_token: AUTH_SESSION}", authSessionToken},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var tokensFail atomic.Bool
			tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if tokensFail.Load() {
					echoCredentials(http.StatusUnauthorized)(w, r)
					return
				}
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"access_token":%q,"token_type":"Bearer","expires_in":3600}`, authToken)
			}))
			defer tokens.Close()

			s := testnode.NewService(t)
			h := &leakFixture{Fixture: testnode.New(t, s)}
			for _, payload := range []string{"plain", "protected"} {
				h.WriteFile("operations/"+payload+".yaml", strings.NewReplacer("NAME", payload, "PAYLOAD", payload, "URL", s.URL,
					"SECRETS", c.secrets, "AUTH", strings.ReplaceAll(c.auth, "TOKENS", tokens.URL)).Replace(authContract))
			}
			for name, value := range map[string]string{"USER": authUser, "PASSWORD": authPassword, "KEY_ID": authKeyID, "SESSION": authSessionToken} {
				h.WriteFile("secrets/AUTH_"+name, value)
			}
			var output bytes.Buffer
			spans := tracetest.NewSpanRecorder()
			h.Opts.Logger = slog.New(slog.NewTextHandler(&output, &slog.HandlerOptions{Level: slog.LevelDebug}))
			h.Opts.Traces = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
			h.Start()
			h.OpenTask("shop", 1000)

			if name == "oauth2" {
				tokensFail.Store(true)
				testnode.WantSettled(t, h.submitAuthEffect("plain", "no token"), events.OutcomeNoEffect)
				tokensFail.Store(false)
			}
			for _, operation := range []string{"plain", "protected"} {
				h.sendEffectsWithEachOutcome(s, operation)
			}
			if sent := fmt.Sprint(s.Sends()); !strings.Contains(sent, c.proof) || !strings.Contains(sent, secretText) {
				t.Fatalf("the service did not receive the credential and the protected field: %s", sent)
			}
			h.recordReply(h.UserClient("operator").List(t.Context(), wire.ListRequest{}))
			h.recordReply(h.Status(), nil)
			h.Stop()

			if len(spans.Ended()) == 0 {
				t.Error("no spans were recorded")
			}
			for _, span := range spans.Ended() {
				h.recordReply(fmt.Sprint(span.Name(), span.Attributes(), span.Events(), span.Status()), nil)
			}
			h.checkStringsAbsent(output.Bytes(), encodedForms(authPassword, authToken, authSessionToken, authCookie, secretText, c.proof))
		})
	}
}

// submitAuthEffect submits an effect for one of the operations defined by authContract. The payload
// contains the secret text only if the operation is "protected".
func (lr *leakFixture) submitAuthEffect(operation, causal string) wire.Effect {
	lr.Helper()
	text := map[string]string{"plain": "public", "protected": secretText}[operation]
	e, err := lr.TrySubmit(wire.PrepareRequest{TaskID: "shop", Operation: events.OperationName(operation),
		Payload: events.CanonicalOf(map[string]string{"to": "x", "text": text}), SealedContext: testnode.NewSealedContext(operation, causal)}, wire.WaitTerminal)
	if err != nil {
		lr.Fatal(err)
	}
	lr.recordEffect(e)
	return e
}

// recordEffect records an effect that was returned in a reply. It first removes the protected text
// from the effect's decrypted result, where that text is allowed to appear.
func (lr *leakFixture) recordEffect(e wire.Effect) {
	e.Result = bytes.ReplaceAll(e.Result, []byte(secretText), nil)
	lr.recordReply(e, nil)
}

// sendEffectsWithEachOutcome sends three effects to a service that echoes their credentials: one
// succeeds, one fails and one stays unknown. It records the result, history and stored response of
// each effect.
func (lr *leakFixture) sendEffectsWithEachOutcome(s *testnode.Service, operation string) {
	lr.Helper()
	s.SetQueryHandler(echoCredentials(http.StatusCreated))
	for _, status := range []int{http.StatusCreated, http.StatusPaymentRequired, http.StatusUnauthorized} {
		s.SetHandler(echoCredentials(status))
		e := lr.submitAuthEffect(operation, fmt.Sprint(status))
		var kept wire.Response
		testnode.Eventually(lr, "the response is kept", func() bool {
			var err error
			if kept, err = lr.UserClient("producer").Response(lr.Context(), wire.ResponseRequest{EffectID: e.EffectID}); err != nil && testnode.RefusalCode(err) != wire.NoResponse {
				lr.Fatal(err)
			}
			return err == nil
		})
		if lr.recordReply(kept, nil); kept.Status != int64(status) || !strings.Contains(kept.Body, echoedMarker) {
			lr.Errorf("%s, status %d: kept %+v", operation, status, kept)
		}
		if status == http.StatusUnauthorized {
			testnode.WantUnknown(lr, e, events.ReasonUnclassified)
			lr.recordEffect(reconcile(lr.Fixture, e.EffectID))
		}
		e = lr.GetEffect(e.EffectID)
		if lr.recordEffect(e); !bytes.Contains(e.Result, []byte(echoedMarker)) {
			lr.Errorf("%s, status %d: no result: %s", operation, status, testnode.FormatEffect(e))
		}
		lr.recordReply(client.Call[wire.HistoryRequest, wire.History](lr.Context(), lr.UserClient("operator"), wire.EffectHistory, wire.HistoryRequest{EffectID: e.EffectID}))
	}
}
