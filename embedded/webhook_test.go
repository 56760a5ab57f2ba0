package embedded_test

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

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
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
func newWebhookFixture(t *testing.T, s *fakePaymentService, subject string, edits ...string) *fixture {
	r := newFixture(t, s, append(edits, "reconcile:", strings.Replace(webhookSectionYAML, "SUBJECT", subject, 1))...)
	r.writeFile("secrets/HOOK", webhookSecret)
	r.opts.API = "127.0.0.1:0"
	return r
}

// deliverWebhook posts a webhook signed with the given secret, and checks the response's status and
// body.
func (r *fixture) deliverWebhook(secret, kind, about string, status int, want string) {
	r.Helper()
	r.deliverBody(secret, fmt.Sprintf(`{"type":%q,"about":%q,"id":"ch_hook"}`, kind, about), status, want)
}

func (r *fixture) deliverBody(secret, body string, status int, want string) {
	r.Helper()
	signer, err := standardwebhooks.NewWebhook(secret)
	if err != nil {
		r.Fatal(err)
	}
	now := time.Now()
	signature, _ := signer.Sign("msg_1", now, []byte(body))
	request, _ := http.NewRequestWithContext(r.Context(), http.MethodPost, r.node.Ready().APIURL+"/hooks/charge", strings.NewReader(body))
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
	s := newService(t)
	s.setHandler(dropConnection)
	r := newWebhookFixture(t, s, "key")
	r.start()
	r.openTask("shop", 10_000)
	e := r.submit("run", "lost")
	key, last := string(e.IdempotencyKey), r.lastSeq()
	unsent, err := r.userClient("producer").Prepare(t.Context(), newChargeRequest("run", "unsent", 1))
	if err != nil {
		t.Fatal(err)
	}
	r.deliverWebhook("whsec_b3RoZXI=", "paid", key, 401, "signature")
	r.deliverWebhook(webhookSecret, "paid", key+"0", 200, "unmatched")
	r.deliverWebhook(webhookSecret, "paid", string(unsent.IdempotencyKey), 200, "unmatched")
	r.deliverWebhook(webhookSecret, "created", key, 200, "ignored")
	r.deliverBody(webhookSecret, "\x1f\x8b\x08\x00", 400, "compressed")
	r.deliverBody(webhookSecret, `{"type":"paid","about":"`+key, 400, "incomplete")
	if status, _ := post(t, r.node.Ready().APIURL+"/hooks/charge", "", strings.Repeat(" ", 1<<20+1)); status != wire.RecordTooLarge.Status() {
		t.Errorf("an oversized webhook got %d", status)
	}
	if status, _ := post(t, r.node.Ready().APIURL+"/hooks/other", "", "{}"); status != 404 {
		t.Errorf("a webhook for another operation got %d", status)
	}
	if r.lastSeq() != last+1 {
		t.Fatal("a webhook that proves nothing was recorded")
	}

	r.writeFile("secrets/HOOK.previous", webhookSecret)
	r.writeFile("secrets/HOOK", "whsec_b3RoZXI=")
	r.deliverWebhook(webhookSecret, "canceled", key, 200, "recorded")
	r.deliverWebhook("whsec_b3RoZXI=", "canceled", key, 200, "ignored")
	// This webhook is ignored because one with the final outcome has already arrived.
	r.deliverWebhook(webhookSecret, "pending", key, 200, "ignored")
	if e = r.getEffect(e.EffectID); e.Outcome != events.OutcomeFailed || e.Evidence.Source != "webhook" || len(e.Contradicted) > 0 {
		t.Fatalf("effect = %s, want failed by the webhook and not contradicted", formatEffect(e))
	}
	r.checkBudget(0, 0, 0)
	r.deliverWebhook(webhookSecret, "paid", key, 200, "recorded")
	r.deliverWebhook(webhookSecret, "paid", key, 200, "ignored")
	if e = r.getEffect(e.EffectID); e.Outcome != events.OutcomeFailed || len(e.Contradicted) != 1 {
		t.Fatalf("effect = %s, want failed with one contradiction", formatEffect(e))
	}
	s.checkSends(t, 1)
	r.stop()
	checkProjection(t, r)
}

// The node does not acknowledge a webhook if it is missing the secret for the contract version that
// the effect uses.
func TestWebhookRequiresSecretForContractVersion(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := newWebhookFixture(t, s, "key")
	r.start()
	r.openTask("shop", 10_000)
	key := string(r.submit("run", "lost").IdempotencyKey)
	r.writeFile("operations/charge.yaml", strings.NewReplacer("version: 1", "version: 2", "URL", s.URL,
		"reconcile:", strings.NewReplacer("SUBJECT", "key", "HOOK", "RENAMED").Replace(webhookSectionYAML)).Replace(chargeContract))
	r.writeFile("secrets/RENAMED", webhookSecret)
	if err := os.Remove(filepath.Join(r.dir, "secrets", "HOOK")); err != nil {
		t.Fatal(err)
	}
	r.reload()
	r.deliverWebhook(webhookSecret, "paid", key, 503, "version 1")
	r.writeFile("secrets/HOOK", webhookSecret)
	r.deliverWebhook(webhookSecret, "paid", key, 200, "recorded")
}

func TestWebhookArrivesBeforeResponse(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, subject := range []string{"key", "provider_ref"} {
		t.Run(subject, func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			arrived, unblock := s.holdResponses()
			r := newWebhookFixture(t, s, subject, "means: completed", "means: accepted")
			r.start()
			r.openTask("shop", 10_000)
			id := r.submitNoWait("run", "slow").EffectID
			about := receive(t, "the send", arrived)
			if subject == "key" {
				r.deliverWebhook(webhookSecret, "pending", about, 503, "still being sent")
				r.deliverWebhook(webhookSecret, "canceled", about, 200, "recorded")
				close(unblock)
				// Shutdown waits for the response, which reports only that the job was accepted.
				r.restart()
				if e := r.getEffect(id); e.Outcome != events.OutcomeFailed || len(e.Contradicted) > 0 {
					t.Fatalf("effect = %s, want failed and not contradicted", formatEffect(e))
				}
				return
			}
			about = "ch_" + about
			r.deliverWebhook(webhookSecret, "paid", about, 503, "still in flight")
			close(unblock)
			r.awaitOutcome(id)
			r.restart()
			r.deliverWebhook(webhookSecret, "paid", "ch_other", 200, "unmatched")
			r.deliverWebhook(webhookSecret, "paid", about, 200, "recorded")
			r.deliverWebhook(webhookSecret, "pending", about, 200, "ignored")
			if e := r.getEffect(id); e.Completion == nil || e.Completion.Evidence.Source != "webhook" || len(e.Contradicted) > 0 {
				t.Fatalf("effect = %s, want it completed by the webhook and not contradicted", formatEffect(e))
			}
			r.stop()
			checkProjection(t, r)
		})
	}
}

func TestStandbyAcceptsWebhooks(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	_, leader, standby := startLeaderAndStandby(t, s, "reconcile:", strings.Replace(webhookSectionYAML, "SUBJECT", "key", 1))
	standby.opts.API = "127.0.0.1:0"
	standby.restart()
	// The effect is sent even though the webhook secret is missing.
	e := leader.submit("run", "lost")
	wantUnknown(t, e, events.ReasonResponseLost)
	standby.deliverWebhook(webhookSecret, "paid", string(e.IdempotencyKey), 503, "secret")
	standby.writeFile("secrets/HOOK", webhookSecret)
	standby.deliverWebhook(webhookSecret, "paid", string(e.IdempotencyKey), 200, "recorded")
	standby.deliverWebhook(webhookSecret, "paid", string(e.IdempotencyKey), 200, "ignored")
	wantSettled(t, leader.getEffect(e.EffectID), events.OutcomeSucceeded)
}
