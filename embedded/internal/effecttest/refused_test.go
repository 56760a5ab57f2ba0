package effecttest

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// wantRefusalItem checks that the only item has the cause and the text, or that there is none if the cause is empty.
func wantRefusalItem(r *testnode.Fixture, cause wire.Code, text string) {
	r.Helper()
	a, err := r.UserClient("operator").Attention(r.Context())
	testnode.Must(r, err)
	isMatch := len(a.Items) == 1 && a.Items[0].Cause == wire.AttentionCause(cause) && strings.Contains(a.Items[0].Message, text)
	if cause == "" && len(a.Items) > 0 || cause != "" && !isMatch {
		r.Fatalf("items = %+v, want the cause %q with %q", a.Items, cause, text)
	}
	if got, want := r.CountFindings("needs_attention"), len(a.Items); got != want {
		r.Errorf("warnings in the status = %d, want %d", got, want)
	}
}

func wantUnauthenticated(r *testnode.Fixture, token string) {
	r.Helper()
	if status, body := post(r, r.Node.Ready().APIURL+"/v1/effect.submit", token, "{}"); status != http.StatusUnauthorized {
		r.Fatalf("status = %d (%s), want 401", status, body)
	}
}

func setProducerExpiry(r *testnode.Fixture, at events.Instant) {
	r.Helper()
	users, err := r.OpenHome().Users()
	testnode.Must(r, err)
	users[slices.IndexFunc(users, func(u events.User) bool { return u.Principal == "producer" })].ExpiresAt = at
	testnode.Must(r, r.OpenHome().SetUsers(users))
	r.Reload()
}

func TestRefusedProducerNeedsAttention(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.Opts.API = "127.0.0.1:0"
	r.Start()
	r.OpenTask("shop", 100)

	token, id := r.IssueToken("producer")
	wantUnauthenticated(r, wire.BearerToken("main", "producer", strings.Repeat("A", 52)))
	wantRefusalItem(r, "", "")
	revokeToken(r, "main/producer", id)
	wantUnauthenticated(r, token)
	wantRefusalItem(r, wire.Unauthenticated, "token "+id+" was removed")
	r.Restart()
	wantRefusalItem(r, wire.Unauthenticated, "refused 1 time")
	token, _ = r.IssueToken("producer")
	wantRefusalItem(r, "", "")

	request := testnode.NewChargeRequest("r", "c", 5)
	request.Operation = "refund"
	_, err := r.TrySubmit(request, wire.WaitTerminal)
	testnode.WantRefusal(t, err, wire.UnknownOperation)
	_, err = r.NewHTTPAPIClient(token).Begin(t.Context(), wire.BeginRequest{Operation: "refund", Key: "k", Payload: events.Raw("{}"),
		Claim: strings.Repeat("0", 64), TaskID: "shop"})
	testnode.WantRefusal(t, err, wire.UnknownOperation)
	wantRefusalItem(r, wire.UnknownOperation, "refused 2 times, because it requests an operation that is not registered; operation refund")
	r.WriteFile("operations/refund.yaml", strings.NewReplacer("name: charge", "name: refund", "URL", s.URL).Replace(testnode.ChargeContract))
	r.Reload()
	wantRefusalItem(r, "", "")

	r.CloseClients()
	for _, try := range []func(){
		func() { wantUnauthenticated(r, token) },
		func() { dialWithOptions(r, "producer") },
	} {
		setProducerExpiry(r, events.InstantOf(time.Now().Add(-time.Hour)))
		wantRefusalItem(r, "", "")
		try()
		wantRefusalItem(r, wire.Forbidden, "user producer expired at")
		setProducerExpiry(r, 0)
		wantRefusalItem(r, "", "")
	}
}

// An external server still accepts an expired user's connection.
func TestRefusalsOfEveryNodeNeedAttention(t *testing.T) {
	t.Parallel()
	_, leader, standby := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	standby.Opts.API = "127.0.0.1:0"
	standby.Restart()
	token, id := leader.IssueToken("producer")
	revokeToken(leader, "main/producer", id)
	wantUnauthenticated(standby, token)
	testnode.Eventually(t, "the leader reports the standby's refusal", func() bool { return strings.Contains(leader.Node.Standing().Warnings, "its token has expired") })
	wantRefusalItem(leader, wire.Unauthenticated, "refused 1 time")
	leader.IssueToken("producer")
	wantRefusalItem(leader, "", "")

	setProducerExpiry(leader, events.InstantOf(time.Now().Add(-time.Hour)))
	_, err := leader.TrySubmit(testnode.NewChargeRequest("r", "c", 5), wire.WaitTerminal)
	testnode.WantRefusal(t, err, wire.Forbidden)
	wantRefusalItem(leader, wire.Forbidden, "user producer expired at")
}
