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
	"github.com/effectd/effectd/events/wire"
)

const (
	webhookSecret  = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	webhookSection = `secrets: [HOOK]
webhook:
  verify: {scheme: standard, secret: HOOK}
  SUBJECT: request.json.about
  rules:
    - {when: 'request.json.type == "paid"', outcome: succeeded, provider_ref: request.json.id}
    - {when: 'request.json.type == "pending"', outcome: succeeded, means: accepted, provider_ref: request.json.id}
    - {when: 'request.json.type == "canceled"', outcome: failed, final: true, cost: {usd_cents: "0"}}
reconcile:`
)

// newWebhookRig returns a fixture whose operation accepts webhooks. `subject` selects the field by
// which a webhook identifies its effect, and is either "key" or "provider_ref".
func newWebhookRig(t *testing.T, s *service, subject string, edits ...string) *rig {
	r := newRig(t, s, append(edits, "reconcile:", strings.Replace(webhookSection, "SUBJECT", subject, 1))...)
	r.write("secrets/HOOK", webhookSecret)
	r.opts.API = "127.0.0.1:0"
	return r
}

// deliver posts a webhook signed with the given secret, and checks the response's status and body.
func (r *rig) deliver(secret, kind, about string, status int, want string) {
	r.Helper()
	body := fmt.Sprintf(`{"type":%q,"about":%q,"id":"ch_hook"}`, kind, about)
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
		r.Fatalf("webhook %s: %d %s, want %d %s", kind, response.StatusCode, text, status, want)
	}
}

func TestWebhookSettlesUnknownEffect(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := newWebhookRig(t, s, "key")
	r.start()
	r.openTask("shop", 10_000)
	e := r.submit("run", "lost")
	key, last := string(e.IdempotencyKey), r.lastSeq()
	unsent, err := r.as("producer").Prepare(t.Context(), charge("run", "unsent", 1))
	if err != nil {
		t.Fatal(err)
	}
	r.deliver("whsec_b3RoZXI=", "paid", key, 401, "signature")
	r.deliver(webhookSecret, "paid", key+"0", 200, "unmatched")
	r.deliver(webhookSecret, "paid", string(unsent.IdempotencyKey), 200, "unmatched")
	r.deliver(webhookSecret, "created", key, 200, "ignored")
	if status, _ := post(t, r.node.Ready().APIURL+"/hooks/charge", "", strings.Repeat(" ", 1<<20+1)); status != wire.RecordTooLarge.Status() {
		t.Errorf("an oversized webhook got %d", status)
	}
	if status, _ := post(t, r.node.Ready().APIURL+"/hooks/other", "", "{}"); status != 404 {
		t.Errorf("a webhook for another operation got %d", status)
	}
	if r.lastSeq() != last+1 {
		t.Fatal("a webhook that proves nothing was recorded")
	}

	r.write("secrets/HOOK.previous", webhookSecret)
	r.write("secrets/HOOK", "whsec_b3RoZXI=")
	r.deliver(webhookSecret, "canceled", key, 200, "recorded")
	r.deliver("whsec_b3RoZXI=", "canceled", key, 200, "ignored")
	// This webhook is ignored because one with the final outcome has already arrived.
	r.deliver(webhookSecret, "pending", key, 200, "ignored")
	if e = r.get(e.EffectID); e.Outcome != events.OutcomeFailed || e.Evidence.Source != "webhook" || len(e.Contradicted) > 0 {
		t.Fatal(show(e))
	}
	r.checkBudget(0, 0, 0)
	r.deliver(webhookSecret, "paid", key, 200, "recorded")
	r.deliver(webhookSecret, "paid", key, 200, "ignored")
	if e = r.get(e.EffectID); e.Outcome != events.OutcomeFailed || len(e.Contradicted) != 1 {
		t.Fatal(show(e))
	}
	s.checkSends(t, 1)
	r.stop()
	checkProjection(t, r)
}

// The node does not acknowledge a webhook if it is missing the secret for the contract version that
// the effect uses.
func TestWebhookNeedsSecretOfEffectsVersion(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := newWebhookRig(t, s, "key")
	r.start()
	r.openTask("shop", 10_000)
	key := string(r.submit("run", "lost").IdempotencyKey)
	r.write("operations/charge.yaml", strings.NewReplacer("version: 1", "version: 2", "URL", s.URL,
		"reconcile:", strings.NewReplacer("SUBJECT", "key", "HOOK", "RENAMED").Replace(webhookSection)).Replace(chargeContract))
	r.write("secrets/RENAMED", webhookSecret)
	if err := os.Remove(filepath.Join(r.dir, "secrets", "HOOK")); err != nil {
		t.Fatal(err)
	}
	r.reload()
	r.deliver(webhookSecret, "paid", key, 503, "version 1")
	r.write("secrets/HOOK", webhookSecret)
	r.deliver(webhookSecret, "paid", key, 200, "recorded")
}

func TestWebhookOvertakesResponse(t *testing.T) {
	t.Parallel()
	for _, subject := range []string{"key", "provider_ref"} {
		t.Run(subject, func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			arrived, unblock := s.holdResponses()
			r := newWebhookRig(t, s, subject, "means: completed", "means: accepted")
			r.start()
			r.openTask("shop", 10_000)
			id := r.submitNoWait("run", "slow").EffectID
			about := receive(t, "the send", arrived)
			if subject == "key" {
				r.deliver(webhookSecret, "pending", about, 503, "still being sent")
				r.deliver(webhookSecret, "canceled", about, 200, "recorded")
				close(unblock)
				// Shutdown waits for the response, which reports only that the job was accepted.
				r.restart()
				if e := r.get(id); e.Outcome != events.OutcomeFailed || len(e.Contradicted) > 0 {
					t.Fatal(show(e))
				}
				return
			}
			about = "ch_" + about
			r.deliver(webhookSecret, "paid", about, 503, "still in flight")
			close(unblock)
			r.awaitOutcome(id)
			r.restart()
			r.deliver(webhookSecret, "paid", "ch_other", 200, "unmatched")
			r.deliver(webhookSecret, "paid", about, 200, "recorded")
			r.deliver(webhookSecret, "pending", about, 200, "ignored")
			if e := r.get(id); e.Completion == nil || e.Completion.Evidence.Source != "webhook" || len(e.Contradicted) > 0 {
				t.Fatal(show(e))
			}
			r.stop()
			checkProjection(t, r)
		})
	}
}

func TestWebhookOnStandby(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	_, leader, standby := newPair(t, s, "reconcile:", strings.Replace(webhookSection, "SUBJECT", "key", 1))
	standby.opts.API = "127.0.0.1:0"
	standby.restart()
	// The effect is sent even though the webhook secret is missing.
	e := leader.submit("run", "lost")
	wantUnknown(t, e, events.ReasonResponseLost)
	standby.deliver(webhookSecret, "paid", string(e.IdempotencyKey), 503, "secret")
	standby.write("secrets/HOOK", webhookSecret)
	standby.deliver(webhookSecret, "paid", string(e.IdempotencyKey), 200, "recorded")
	standby.deliver(webhookSecret, "paid", string(e.IdempotencyKey), 200, "ignored")
	wantSettled(t, leader.get(e.EffectID), events.OutcomeSucceeded)
}
