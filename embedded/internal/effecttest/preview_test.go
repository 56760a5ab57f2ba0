package effecttest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// previewEdit adds a preview to the charge contract.
const previewEdit = `secrets: [TOKEN]
preview:
  query: {url: "URL/${resource}", headers: {Authorization: "Bearer ${secret.TOKEN}"}}
  show: '{"balance": response.json.balance, "seen": response.json.seen}'
  guarantees: nothing
  checked_again: the balance, by the service
  timeout: 10s
outcomes:
`

const previewPolicy = testnode.LargeChargePolicy + `permit (principal, action == Action::"preview", resource);`

// newPreviewFixture starts a node whose charge operation shows an account balance as its preview.
// The `read` handler responds to the balance queries.
func newPreviewFixture(t *testing.T, policy string, read http.HandlerFunc) (*testnode.Service, *testnode.Fixture) {
	t.Helper()
	s := testnode.NewService(t)
	s.SetQueryHandler(read)
	r := testnode.New(t, s, "outcomes:\n", strings.ReplaceAll(previewEdit, "URL", s.URL))
	r.WriteFile("secrets/TOKEN", "very-secret")
	r.WriteFile("policy.cedar", policy)
	r.Start()
	r.OpenTask("shop", 1_000_000)
	return s, r
}

// Both the producer and the approver see the preview that was read from the service, along with
// what the preview guarantees. The preview is recorded in the log without any secrets
// (specification section 13).
func TestPreviewIsShownToProducerAndApprover(t *testing.T) {
	t.Parallel()
	asked := make(chan string, 64)
	s, r := newPreviewFixture(t, previewPolicy, func(w http.ResponseWriter, r *http.Request) {
		asked <- r.URL.Path
		fmt.Fprintf(w, `{"balance":900,"seen":%q,"more":"not shown"}`, r.Header.Get("Authorization"))
	})
	testnode.WantSettled(t, r.Submit("r", "small"), events.OutcomeSucceeded)
	if len(asked) > 0 {
		t.Error("the service was queried for an effect that needs no preview")
	}
	held, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 7))
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"balance":900,"seen":"Bearer [secret TOKEN]"}`
	shows := func(who string, shown events.Raw, read *events.Previewed) {
		t.Helper()
		if string(shown) != want || read == nil || read.At.IsZero() || read.SHA256 == "" || read.Failed != "" ||
			read.Guarantees != "nothing" || read.CheckedAgain != "the balance, by the service" {
			t.Errorf("%s is shown %s, %+v", who, shown, read)
		}
	}
	shows("the producer", held.Preview, held.Previewed)
	e := submitForApproval(r, "large", 2000)
	again := submitForApproval(r, "large", 2000)
	if first := testnode.Receive(t, "a preview", asked); first != "/account/a-1" || len(asked) != 1 || !again.Repeat {
		t.Errorf("%s, and %d more queries; a repeat must not query the service", first, len(asked))
	}
	p := r.ListPending("approver")
	if len(p) != 1 {
		t.Fatalf("%+v", p)
	}
	shows("the approver", p[0].Preview, p[0].Previewed)
	if _, err := r.Approve(p[0]); err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, r.AwaitOutcome(e.EffectID), events.OutcomeSucceeded)
	r.Restart()
	got := r.GetEffect(e.EffectID)
	shows("an operator, later,", got.Preview, got.Previewed)
	for _, entry := range testnode.ReadAll(t, r.AttachLog()) {
		if strings.Contains(string(entry.Body), "very-secret") {
			t.Errorf("entry %d has the secret", entry.Seq)
		}
	}
	checkPermits(r, e.EffectID, 1)
	s.CheckSends(t, 2)
	r.Stop()
	testnode.CheckProjection(t, r)
}

// A preview query that hangs does not delay other requests, and the approver is told that the
// preview failed.
func TestHangingPreviewIsReportedAsFailed(t *testing.T) {
	t.Parallel()
	observed, unblock := make(chan struct{}, 64), make(chan struct{})
	_, r := newPreviewFixture(t, previewPolicy, func(w http.ResponseWriter, r *http.Request) {
		observed <- struct{}{}
		select {
		case <-unblock:
		case <-r.Context().Done():
		}
		testnode.DropConnection(w, r)
	})
	asking := submitAsync(r, "large", 2000, wire.WaitNone)
	testnode.Receive(t, "the read", observed)
	testnode.WantSettled(t, r.Submit("r", "small"), events.OutcomeSucceeded)
	close(unblock)
	got := testnode.Receive(t, "the effect", asking)
	if got.err != nil || got.State != wire.StatePrepared || got.Preview != nil || got.Previewed == nil || got.Previewed.Failed == "" {
		t.Fatal(got.err, testnode.FormatEffect(got.Effect))
	}
	if p := awaitPending(r); p.Previewed == nil || p.Previewed.Failed != got.Previewed.Failed {
		t.Errorf("the approver is shown %+v", p)
	}
	checkPermits(r, got.EffectID, 0)
}

// The service is not queried unless the policy permits previews.
func TestPreviewRequiresPolicyPermission(t *testing.T) {
	t.Parallel()
	_, r := newPreviewFixture(t, testnode.LargeChargePolicy, func(http.ResponseWriter, *http.Request) { t.Error("the service was queried") })
	if e := submitForApproval(r, "large", 2000); e.Preview != nil || e.Previewed == nil || e.Previewed.Failed != aggregate.NotPreviewed {
		t.Error(testnode.FormatEffect(e))
	}
}
