package effecttest

import (
	"context"
	"encoding/json/v2"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func revokeToken(r *testnode.Fixture, user events.Actor, id string) {
	r.Helper()
	if err := r.OpenHome().QueueToken(wire.TokenChange{Token: events.Token{ID: id, User: user}, Remove: true}); err != nil {
		r.Fatal(err)
	}
	r.Reload()
}

// post sends body verbatim, and returns the response's status code and body.
func post(t testing.TB, url, token, body string) (int, string) {
	t.Helper()
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	request.Header.Set("Authorization", "Bearer "+token)
	request.Header.Set("Origin", "https://elsewhere.test")
	request.Close = true
	response, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

// For every role, verb and request, the HTTP API returns the same reply as NATS. Each request is
// sent one extra time beforehand, over HTTP, so that any change it makes has already happened when
// the two replies are compared.
func TestHTTPMatchesNATS(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy+`permit (principal, action in [Action::"settle", Action::"acknowledge"], resource);`)
	r.Opts.Console = "127.0.0.1:0"
	r.Start()
	r.OpenTask("shop", 100_000)
	s.SetHandler(testnode.DropConnection)
	lost, err := r.TrySubmit(testnode.NewChargeRequest("r", "lost", 6), wire.WaitTerminal)
	if err != nil {
		t.Fatal(err)
	}
	held, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	requests := requestsByVerb(r, submitForApproval(r, "waits", 2000), held, lost)
	// Withdraw and deny the pending effects first. Otherwise, the requests below could cause them
	// to be sent, which would change the state in the background.
	r.UserClient("producer").Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: held.EffectID, Reason: "test"})
	client.Call[any, any](t.Context(), r.UserClient("approver"), wire.PermitDeny, requests[wire.PermitDeny])
	// These replies contain timestamps or counters that change in the background.
	volatile := []wire.Verb{wire.LedgerStatus, wire.LedgerUsage, wire.LedgerConfirm, wire.DenialsRead, wire.ProofInclusion, wire.ProofConsistency}
	succeeded := 0
	for _, role := range allRoles {
		token, _ := r.IssueToken(string(role))
		for _, verb := range wire.Verbs() {
			url := r.Node.Ready().APIURL + wire.HTTPPrefix + string(verb)
			valid, _ := json.Marshal(requests[verb])
			if verb == wire.LogRead {
				if status, body := post(t, url, token, string(valid)); status != 404 || !strings.Contains(body, "only on NATS") {
					t.Errorf("%s calls %s by HTTP: %d %s, want 404 and a pointer to NATS", role, verb, status, body)
				}
				continue
			}
			if !slices.Contains(natsserver.Verbs(role), verb) {
				_, err := client.Call[any, any](t.Context(), r.UserClient(string(role)), verb, requests[verb])
				if status, body := post(t, url, token, string(valid)); !errors.Is(err, client.ErrDenied) || status != 403 || !strings.Contains(body, `"forbidden"`) {
					t.Errorf("%s calls %s: by NATS %v, by HTTP %d %s", role, verb, err, status, body)
				}
				continue
			}
			post(t, url, token, string(valid))
			for _, request := range []string{string(valid), `{"unknown":1}`, `{"a":1,"a":1}`} {
				status, body := post(t, url, token, request)
				m, err := r.UserClient(string(role)).Conn().Request(wire.APISubject("main", events.Principal(role), verb), []byte(request), testnode.WaitTimeout)
				if err != nil {
					t.Fatal(err)
				}
				want := http.StatusOK
				if code := m.Header.Get(wire.HeaderError); code != "" {
					want = wire.Code(code).Status()
				} else {
					succeeded++
					if slices.Contains(volatile, verb) {
						body = string(m.Data)
					}
				}
				if diff := cmp.Diff(string(m.Data), body); status != want || diff != "" {
					t.Errorf("%s calls %s with %s: status %d, want %d (-NATS +HTTP):\n%s", role, verb, request, status, want, diff)
				}
			}
		}
	}
	if succeeded < len(wire.Verbs()) {
		t.Errorf("only %d requests succeeded", succeeded)
	}
	s.CheckSends(t, 1)
}

// checkRevocationCancelsRequests revokes a token on the `owner` node while a command and a read
// that use the token are blocked on the `serving` node. It checks that both requests return.
func checkRevocationCancelsRequests(t *testing.T, s *testnode.Service, owner, serving *testnode.Fixture) {
	token, id := owner.IssueToken("producer")
	c := serving.NewHTTPAPIClient(token)
	arrived, unblock := s.HoldResponses()
	defer close(unblock)
	request, long := testnode.NewChargeRequest("r", "revoked", 5), wire.MaxWait.Milliseconds()
	submitted, read := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := c.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: long})
		submitted <- err
	}()
	testnode.Receive(t, "the send", arrived)
	go func() {
		_, err := c.Get(t.Context(), wire.GetRequest{RunID: "r", CausalID: "revoked", Wait: wire.WaitTerminal, TimeoutMS: long})
		read <- err
	}()
	revokeToken(owner, "main/producer", id)
	_, err := c.Status(t.Context())
	testnode.WantRefusal(t, err, wire.Unauthenticated)
	_, err = c.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "later", 5)})
	testnode.WantRefusal(t, err, wire.Unauthenticated)
	testnode.WantRefusal(t, testnode.Receive(t, "the reply to the command", submitted), wire.TokenInvalidated)
	testnode.WantRefusal(t, testnode.Receive(t, "the reply to the read", read), wire.Unauthenticated)
}

// A token survives a restart. Revoking the token also ends any requests that are still waiting.
func TestTokenSurvivesRestartUntilRevoked(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	token, _ := r.IssueToken("producer")
	r.Opts.API = "127.0.0.1:0"
	r.Restart()
	if _, err := r.NewHTTPAPIClient(token).Status(t.Context()); err != nil {
		t.Fatal(err)
	}
	checkRevocationCancelsRequests(t, s, r, r)
}

// A standby forwards commands, sees new and revoked tokens immediately, and keeps serving after it
// takes over.
func TestStandbyServesHTTPAPI(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	_, leader, standby := testnode.StartLeaderAndStandby(t, s)
	standby.Opts.API = "127.0.0.1:0"
	standby.Restart()
	token, _ := leader.IssueToken("producer")
	c := standby.NewHTTPAPIClient(token)
	request := wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "one", 5), Wait: wire.WaitTerminal, TimeoutMS: time.Minute.Milliseconds()}
	first, err := c.Submit(t.Context(), request)
	if err != nil || standby.Node.Writes() {
		t.Fatalf("error = %v, ready = %+v; want a node that is a standby", err, standby.Node.Ready())
	}
	testnode.WantSettled(t, first, events.OutcomeSucceeded)
	for body, want := range map[string]int{`{"a":1,"a":1}`: 400, "\xff": 400, "": 400, strings.Repeat(" ", wire.MaxHTTPBody+1): 413} {
		if status, reply := post(t, standby.Node.Ready().APIURL+"/v1/effect.submit", token, body); status != want {
			t.Errorf("request %.20q: status = %d (%s), want %d", body, status, reply, want)
		}
	}
	_, err = client.Call[any, any](t.Context(), c, wire.LedgerUpgrade, wire.EmptyRequest{})
	testnode.WantRefusal(t, err, wire.Forbidden)
	checkRevocationCancelsRequests(t, s, leader, standby)

	leader.Stop()
	if again, err := c.Submit(t.Context(), request); err != nil || !again.Repeat || again.EffectID != first.EffectID {
		t.Errorf("Submit = %v, %s; want a repeat of the first effect", err, testnode.FormatEffect(again))
	}
}

// To listen on a non-loopback address, the API requires either a TLS certificate or a configured
// proxy.
func TestHTTPNeedsTLSOrProxy(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.Opts.API = "0.0.0.0:0"
	if _, err := embedded.Start(t.Context(), r.Opts); err == nil || !strings.Contains(err.Error(), "without TLS") {
		t.Fatal(err)
	}
	r.Opts.API, r.Opts.Console = "", "0.0.0.0:0"
	r.Start()
	token, _ := r.IssueToken("producer")
	check := func(announced string, want int) {
		t.Helper()
		ready := r.Node.Ready()
		if status, body := post(t, strings.TrimSuffix(ready.MetricsURL, "/metrics")+"/v1/ledger.status", token, ""); status != want || ready.APIURL != announced {
			t.Errorf("api_url %q: %d %s", ready.APIURL, status, body)
		}
	}
	check("", http.StatusForbidden)
	r.WriteFile("effectd.yaml", "api: {url: \"https://ledger.test/\"}\n")
	r.Opts.API = "0.0.0.0:0"
	r.Restart()
	check("https://ledger.test", http.StatusOK)
}

// If the leader loses its connection to NATS, a request that was forwarded to it fails with
// `commit_unknown` instead of hanging. The disconnected node also refuses reads, because it cannot
// tell whether a token has been revoked.
func TestHTTPRequestsFailWhenLeaderIsDisconnected(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	leader := newApprovalFixture(t, s, 100_000)
	token, _ := leader.IssueToken("producer")
	leader.Stop()
	x := leader.SwitchToExternalServer()
	link := testkit.StartProxy(t, x.Server.Addr().String(), 0)
	leader.Opts.NATSURL, leader.Opts.API, leader.Opts.FailoverTimeout = "nats://"+link.Address, "127.0.0.1:0", 0
	leader.Start()
	t.Cleanup(leader.Stop)
	standby := x.Join(leader)

	// With an external NATS server, the API and the console use the node's certificate.
	ca := certtest.New(t)
	ca.Issue(t, standby.Dir, "ledger.test", time.Now().Add(time.Hour))
	standby.WriteFile("effectd.yaml", "node: second\nreplicas: 1\ntls: {cert: server.pem, key: server.key}\n")
	standby.Opts.API, standby.Opts.Console = "0.0.0.0:0", "0.0.0.0:0"
	standby.Restart()
	if got := standby.Node.Ready().ConsoleURL; !strings.HasPrefix(got, "https://ledger.test:") {
		t.Errorf("console URL = %q, want https://ledger.test", got)
	}
	trust, _ := natsconn.Settings{CA: ca.File}.TLS(nil)
	url := standby.Node.Ready().APIURL
	c, err := client.Open(t.Context(), client.Config{APIURL: url, Token: token, TLS: trust})
	if err != nil || !strings.HasPrefix(url, "https://") {
		t.Fatalf("URL = %q, %v; want https", url, err)
	}
	defer c.Close()

	request := wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "waits", 2000), TimeoutMS: wire.MaxWait.Milliseconds()}
	submitted := make(chan error, 1)
	go func() {
		_, err := c.Submit(t.Context(), request)
		submitted <- err
	}()
	testnode.Eventually(t, "the effect exists", func() bool {
		_, err := c.Get(t.Context(), wire.GetRequest{RunID: "r", CausalID: "waits"})
		return err == nil
	})
	link.Cut()
	defer link.Restore()
	testnode.WantRefusal(t, testnode.Receive(t, "the reply", submitted), wire.CommitUnknown)
	request.Wait = wire.WaitNone
	if e := testnode.RetryAcrossFailover(t, func(ctx context.Context) (wire.Effect, error) { return c.Submit(ctx, request) }); !e.Repeat {
		t.Errorf("effect = %s, want a repeat", testnode.FormatEffect(e))
	}
	_, err = leader.NewHTTPAPIClient(token).List(t.Context(), wire.ListRequest{})
	testnode.WantRefusal(t, err, wire.LedgerUnavailable)
}
