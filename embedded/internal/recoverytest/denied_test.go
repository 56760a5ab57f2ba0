package recoverytest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// wantDenied takes each denial as STEP:CODE, with "@" if it has an effect.
func wantDenied(t testing.TB, page wire.Changes, incomplete bool, want string) {
	t.Helper()
	var got []string
	for _, d := range page.Denied {
		got = append(got, fmt.Sprint(d.CausalID, ":", d.Code, strings.Repeat("@", min(1, len(d.EffectID)))))
	}
	if page.Denied == nil || !slices.Equal(got, strings.Fields(want)) || page.DeniedIncomplete != incomplete {
		t.Fatalf("denied = %+v with denied_incomplete %v, want %q with %v", page.Denied, page.DeniedIncomplete, want, incomplete)
	}
}

func TestChangesReportDeniedRequests(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.AddUserAndReload("other", events.RoleProducer)
	paid := r.Submit("run", "pay")
	page := readChanges(t, r.UserClient("producer"), "")
	wantDenied(t, page, false, "")

	r.EnqueueRaw("other", `{"run_id":"theirs","causal_id":"foreign"}`)
	for _, body := range []string{`{"run_id":"run","causal_id":"cut","payload":{`, `{"run_id":"run","causal_id":"typed","task_id":5}`,
		`{"run_id":"run","causal_id":"fixed"}`, `{"run_id":"run","causal_id":"pay"}`, `no step`, `{"run_id":"run","causal_id":"pay","replaces":true}`} {
		r.EnqueueRaw("producer", body)
	}
	r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("run", "fixed", 1)})
	r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("run", "pay", 5), Retry: true})
	r.Enqueue("producer", testnode.NewReplacement(paid, 77))
	r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("run", "fixed", 2)})
	r.AwaitEmptyQueue()
	r.AwaitIdle()
	const denied = "cut:invalid_payload typed:invalid_request pay:invalid_request@ pay:invalid_request@ pay:binding_mismatch@"
	wantDenied(t, readChanges(t, r.UserClient("producer"), page.Cursor), false, denied)
	wantDenied(t, readChanges(t, r.UserClient("other"), ""), false, "foreign:invalid_request")

	r.Opts.API = "127.0.0.1:0"
	r.Restart()
	token, _ := r.IssueToken("producer")
	page = readChanges(t, r.NewHTTPAPIClient(token), page.Cursor)
	wantDenied(t, page, false, denied)
	if last := page.Items[len(page.Items)-1]; last.CausalID != "fixed" || last.RequestError() == nil || last.Request.Code != wire.BindingMismatch {
		t.Errorf("last item = %s, want the step \"fixed\" with its denied request", testnode.FormatEffect(*last))
	}
	r.Restart()
	wantDenied(t, readChanges(t, r.UserClient("producer"), page.Cursor), false, "")

	r.Stop()
	r.WithStore(func(js jetstream.JetStream) {
		testnode.Must(t, js.DeleteStream(t.Context(), wire.DenialStream))
		_, err := js.CreateStream(t.Context(), intake.Config{}.DenialStream())
		testnode.Must(t, err)
	})
	r.Start()
	page = readChanges(t, r.UserClient("producer"), page.Cursor)
	wantDenied(t, page, true, "")
	wantDenied(t, readChanges(t, r.UserClient("producer"), page.Cursor), false, "")
}

func TestDenialEndsWaitOnEveryNode(t *testing.T) {
	t.Parallel()
	_, r, standby := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	standby.Opts.API = "127.0.0.1:0"
	standby.Restart()
	token, _ := r.IssueToken("producer")
	cursor := readChanges(t, r.UserClient("producer"), "").Cursor
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	pages := make(chan wire.Changes, 2)
	for _, c := range []*client.Client{r.UserClient("producer"), standby.NewHTTPAPIClient(token)} {
		go func() {
			page, _ := client.Call[wire.ChangesRequest, wire.Changes](ctx, c, wire.EffectChanges, wire.ChangesRequest{After: cursor, TimeoutMS: wire.MaxWait.Milliseconds()})
			pages <- page // after an error, it lacks the denial
		}()
	}
	readChanges(t, standby.NewHTTPAPIClient(token), cursor) // the others have usually begun to wait by now
	r.EnqueueRaw("producer", `{"run_id":"run","causal_id":"s"}`)
	for range cap(pages) {
		wantDenied(t, testnode.Receive(t, "the denial ends a wait", pages), false, "s:invalid_request")
	}
}
