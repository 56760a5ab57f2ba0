//go:build system || soak

package servicetest

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// The secret has characters that a client must escape (RFC 6749, section 2.3.1).
const oauthSecret = "client+secret:with/specials"

// An oauthServer runs oidc-provider and records the tokens that were presented to protected
// services.
type oauthServer struct {
	apiClient
	mu     sync.Mutex
	tokens []string
}

func startOAuth(t *testing.T) *oauthServer { return startOAuthScript(t, "testdata/oauth.mjs") }

func startOAuthScript(t *testing.T, script string) *oauthServer {
	module := installedPath(t, "npm/node_modules/oidc-provider/lib/index.js")
	program, err := exec.LookPath("node")
	if err != nil {
		t.Skip("Node.js is not installed")
	}
	address := freeAddress()
	startServer(t, newServerCommand(t.TempDir(), program, must(filepath.Abs(script))(t), module, address, oauthSecret), acceptsConnections(address))
	return &oauthServer{apiClient: apiClient{base: "http://" + address, authorize: func(r *http.Request, _ string) {
		r.SetBasicAuth("billing", url.QueryEscape(oauthSecret))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}}}
}

// requireActiveToken wraps a handler so that it receives only requests whose token the OAuth server
// reports as active.
func (o *oauthServer) requireActiveToken(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		o.mu.Lock()
		if !slices.Contains(o.tokens, token) {
			o.tokens = append(o.tokens, token)
		}
		o.mu.Unlock()
		got, err := o.sendRequest("POST", "/token/introspection", "token="+token)
		if err != nil || !bytes.Contains(got.body, []byte(`"active":true`)) {
			http.Error(w, "invalid token "+token, http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (o *oauthServer) wantTokens(t *testing.T, count int) []string {
	t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.tokens) != count {
		t.Fatalf("%d different tokens were used, want %d", len(o.tokens), count)
	}
	return slices.Clone(o.tokens)
}

func TestOAuthTokenReuseAndRevocation(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	oauth, service := startOAuth(t), &cardService{}
	relay := newRelay(t, oauth.requireActiveToken(service), nil)
	const header = `headers: {Authorization: "Bearer ${secret.PAYMENTS_KEY}"}` + "\n"
	contract := editContract(t, readSingleAttemptContract(t, "card-payment"), cardServiceURL, relay.url, "    "+header, "", header,
		fmt.Sprintf("auth: {kind: oauth2, token_url: %q, client_id: billing, client_secret: PAYMENTS_KEY, scopes: [payouts]}\n", oauth.base+"/token"))
	n := startNode(t, map[string]string{"PAYMENTS_KEY": oauthSecret}, contract)
	checkChargesWithNetworkFaults(t, n, relay, service)
	token := oauth.wantTokens(t, 1)[0]

	// After a 401 response, effectd does not resend the request, but it fetches a new token for the
	// next effect.
	oauth.call(t, 200, "POST", "/token/revocation", "token="+token)
	refused := n.submit("card-payment", cardPayload).wantSummary("no_effect")
	if kept := n.mustRun("response", string(refused.EffectID)); !strings.Contains(kept, "invalid token") || strings.Contains(kept, token) {
		t.Errorf("want the response without the token: %s", kept)
	}
	n.submit("card-payment", cardPayload).wantSummary("completed")
	for _, token := range oauth.wantTokens(t, 2) {
		n.wantNotStored(token)
	}

	// If effectd cannot obtain a token, it does not send the request.
	n.setSecret("PAYMENTS_KEY", "another secret")
	n.submit("card-payment", cardPayload).wantSummary("no_effect")
	if writes, _ := relay.counts(); writes != 5 {
		t.Errorf("the service got %d requests, want 5", writes)
	}
}

// The OAuth server is real. The payout service is a fake that follows the formats in PayPal's
// documentation.
func TestOAuthPayout(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	oauth := startOAuth(t)
	var header sync.Map
	relay := newRelay(t, oauth.requireActiveToken(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			sent, _ := header.Load(r.URL.Path)
			json.MarshalWrite(w, map[string]any{
				"batch_header": map[string]any{"payout_batch_id": "B1", "batch_status": "SUCCESS", "sender_batch_header": sent},
				"items":        []any{map[string]any{"transaction_status": "SUCCESS"}},
			})
			return
		}
		var request map[string]any
		json.UnmarshalRead(r.Body, &request)
		header.LoadOrStore(r.URL.Path+"/B1", request["sender_batch_header"])
		w.WriteHeader(http.StatusCreated)
		io.WriteString(w, `{"batch_header": {"payout_batch_id": "B1", "batch_status": "PENDING"}}`)
	})), nil)
	n := startNode(t, map[string]string{"PAYPAL_CLIENT_SECRET": oauthSecret}, editContract(t, disableAutoReconcile(readSingleAttemptContract(t, "paypal-payout")),
		"https://api-m.sandbox.paypal.com/v1/oauth2", oauth.base, "https://api-m.sandbox.paypal.com", relay.url, "your-client-id", "billing"))
	const payload = `{"receiver":"erin@example.com","amount":1205}`

	n.reconcile(n.submit("paypal-payout", payload).wantSummary("accepted").wantRef("B1")).wantSummary("accepted, succeeded")
	relay.injectFault(loseResponse)
	n.reconcile(n.submit("paypal-payout", payload).wantResponseLost()).wantSummary("unknown")
}
