package effecttest

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	webhookSecret      = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	webhookSectionYAML = `secrets: [HOOK]
webhook:
  verify: {scheme: standard, secret: HOOK}
  SUBJECT: request.json.about
  rules:
    - {when: 'request.json.type == "paid"', outcome: succeeded, provider_ref: request.json.id}
    - {when: 'request.json.type == "pending"', outcome: succeeded, means: accepted, provider_ref: request.json.id}
    - {when: 'request.json.type == "canceled"', outcome: failed, final: true, cost: {usd_cents: "0"}}
reconcile:`
)

// newWebhookFixture returns a fixture whose operation accepts webhooks. `subject` selects the field
// by which a webhook identifies its effect, and is either "key" or "provider_ref".
func newWebhookFixture(t *testing.T, s *testnode.Service, subject string, edits ...string) *testnode.Fixture {
	r := testnode.New(t, s, append(edits, "reconcile:", strings.Replace(webhookSectionYAML, "SUBJECT", subject, 1))...)
	r.WriteFile("secrets/HOOK", webhookSecret)
	r.Opts.API = "127.0.0.1:0"
	return r
}

// deliverWebhook posts a webhook signed with the given secret, and checks the response's status and
// body.
func deliverWebhook(r *testnode.Fixture, secret, kind, about string, status int, want string) {
	r.Helper()
	deliverBody(r, secret, fmt.Sprintf(`{"type":%q,"about":%q,"id":"ch_hook"}`, kind, about), status, want)
}

func deliverBody(r *testnode.Fixture, secret, body string, status int, want string) {
	r.Helper()
	signer, err := standardwebhooks.NewWebhook(secret)
	if err != nil {
		r.Fatal(err)
	}
	now := time.Now()
	signature, _ := signer.Sign("msg_1", now, []byte(body))
	request, _ := http.NewRequestWithContext(r.Context(), http.MethodPost, r.Node.Ready().APIURL+"/hooks/charge", strings.NewReader(body))
	request.Header = http.Header{"Webhook-Id": {"msg_1"}, "Webhook-Timestamp": {strconv.FormatInt(now.Unix(), 10)}, "Webhook-Signature": {signature}}
	request.Close = true
	response, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		r.Fatal(err)
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode != status || !strings.Contains(string(text), want) {
		r.Fatalf("webhook %q: %d %s, want %d %s", body, response.StatusCode, text, status, want)
	}
}

func TestWebhookSettlesUnknownEffect(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := newWebhookFixture(t, s, "key")
	r.Start()
	r.OpenTask("shop", 10_000)
	e := r.Submit("run", "lost")
	key, last := string(e.IdempotencyKey), r.LastSeq()
	unsent, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("run", "unsent", 1))
	if err != nil {
		t.Fatal(err)
	}
	deliverWebhook(r, "whsec_b3RoZXI=", "paid", key, 401, "signature")
	deliverWebhook(r, webhookSecret, "paid", key+"0", 200, "unmatched")
	deliverWebhook(r, webhookSecret, "paid", string(unsent.IdempotencyKey), 200, "unmatched")
	deliverWebhook(r, webhookSecret, "created", key, 200, "ignored")
	deliverBody(r, webhookSecret, "\x1f\x8b\x08\x00", 400, "compressed")
	deliverBody(r, webhookSecret, `{"type":"paid","about":"`+key, 400, "incomplete")
	if status, _ := post(t, r.Node.Ready().APIURL+"/hooks/charge", "", strings.Repeat(" ", 1<<20+1)); status != wire.RecordTooLarge.Status() {
		t.Errorf("an oversized webhook got %d", status)
	}
	if status, _ := post(t, r.Node.Ready().APIURL+"/hooks/other", "", "{}"); status != 404 {
		t.Errorf("a webhook for another operation got %d", status)
	}
	if r.LastSeq() != last+1 {
		t.Fatal("a webhook that proves nothing was recorded")
	}

	r.WriteFile("secrets/HOOK.previous", webhookSecret)
	r.WriteFile("secrets/HOOK", "whsec_b3RoZXI=")
	deliverWebhook(r, webhookSecret, "canceled", key, 200, "recorded")
	deliverWebhook(r, "whsec_b3RoZXI=", "canceled", key, 200, "ignored")
	// This webhook is ignored because one with the final outcome has already arrived.
	deliverWebhook(r, webhookSecret, "pending", key, 200, "ignored")
	e = r.GetEffect(e.EffectID)
	if e.Outcome != events.OutcomeFailed || e.Evidence.Source != "webhook" || len(e.Contradicted) > 0 {
		t.Fatalf("effect = %s, want failed by the webhook and not contradicted", testnode.FormatEffect(e))
	}
	r.CheckBudget(0, 0, 0)
	deliverWebhook(r, webhookSecret, "paid", key, 200, "recorded")
	deliverWebhook(r, webhookSecret, "paid", key, 200, "ignored")
	e = r.GetEffect(e.EffectID)
	if e.Outcome != events.OutcomeFailed || len(e.Contradicted) != 1 {
		t.Fatalf("effect = %s, want failed with one contradiction", testnode.FormatEffect(e))
	}
	s.CheckSends(t, 1)
	r.Stop()
	testnode.CheckProjection(t, r)
}

// The node does not acknowledge a webhook if it is missing the secret for the contract version that
// the effect uses.
func TestWebhookRequiresSecretForContractVersion(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := newWebhookFixture(t, s, "key")
	r.Start()
	r.OpenTask("shop", 10_000)
	key := string(r.Submit("run", "lost").IdempotencyKey)
	r.WriteFile("operations/charge.yaml", strings.NewReplacer("version: 1", "version: 2", "URL", s.URL,
		"reconcile:", strings.NewReplacer("SUBJECT", "key", "HOOK", "RENAMED").Replace(webhookSectionYAML)).Replace(testnode.ChargeContract))
	r.WriteFile("secrets/RENAMED", webhookSecret)
	if err := os.Remove(filepath.Join(r.Dir, "secrets", "HOOK")); err != nil {
		t.Fatal(err)
	}
	r.Reload()
	deliverWebhook(r, webhookSecret, "paid", key, 503, "version 1")
	r.WriteFile("secrets/HOOK", webhookSecret)
	deliverWebhook(r, webhookSecret, "paid", key, 200, "recorded")
}

func TestWebhookArrivesBeforeResponse(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, subject := range []string{"key", "provider_ref"} {
		t.Run(subject, func(t *testing.T) {
			t.Parallel()
			s := testnode.NewService(t)
			arrived, unblock := s.HoldResponses()
			r := newWebhookFixture(t, s, subject, "means: completed", "means: accepted")
			r.Start()
			r.OpenTask("shop", 10_000)
			id := r.SubmitNoWait("run", "slow").EffectID
			about := testnode.Receive(t, "the send", arrived)
			if subject == "key" {
				deliverWebhook(r, webhookSecret, "pending", about, 503, "still being sent")
				deliverWebhook(r, webhookSecret, "canceled", about, 200, "recorded")
				close(unblock)
				// Shutdown waits for the response, which reports only that the job was accepted.
				r.Restart()
				if e := r.GetEffect(id); e.Outcome != events.OutcomeFailed || len(e.Contradicted) > 0 {
					t.Fatalf("effect = %s, want failed and not contradicted", testnode.FormatEffect(e))
				}
				return
			}
			about = "ch_" + about
			deliverWebhook(r, webhookSecret, "paid", about, 503, "still in flight")
			close(unblock)
			r.AwaitOutcome(id)
			r.Restart()
			deliverWebhook(r, webhookSecret, "paid", "ch_other", 200, "unmatched")
			deliverWebhook(r, webhookSecret, "paid", about, 200, "recorded")
			deliverWebhook(r, webhookSecret, "pending", about, 200, "ignored")
			if e := r.GetEffect(id); e.Completion == nil || e.Completion.Evidence.Source != "webhook" || len(e.Contradicted) > 0 {
				t.Fatalf("effect = %s, want it completed by the webhook and not contradicted", testnode.FormatEffect(e))
			}
			r.Stop()
			testnode.CheckProjection(t, r)
		})
	}
}

func TestStandbyAcceptsWebhooks(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	_, leader, standby := testnode.StartLeaderAndStandby(t, s, "reconcile:", strings.Replace(webhookSectionYAML, "SUBJECT", "key", 1))
	standby.Opts.API = "127.0.0.1:0"
	standby.Restart()
	// The effect is sent even though the webhook secret is missing.
	e := leader.Submit("run", "lost")
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	deliverWebhook(standby, webhookSecret, "paid", string(e.IdempotencyKey), 503, "secret")
	standby.WriteFile("secrets/HOOK", webhookSecret)
	deliverWebhook(standby, webhookSecret, "paid", string(e.IdempotencyKey), 200, "recorded")
	deliverWebhook(standby, webhookSecret, "paid", string(e.IdempotencyKey), 200, "ignored")
	testnode.WantSettled(t, leader.GetEffect(e.EffectID), events.OutcomeSucceeded)
}
