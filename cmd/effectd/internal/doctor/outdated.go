package doctor

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events/base/hint"
)

// outdatedExamples lists the faulty rules that released example contracts contained. Users rename
// and edit the examples, so a contract matches if its text contains all of the fragments, with
// white space reduced to single spaces.
var outdatedExamples = []struct {
	name      string
	fragments []string
	fault     string
}{
	{"kubernetes-delete", []string{`reason in ["Conflict", "Unauthorized", "Forbidden", "BadRequest", "Invalid"] outcome: no_effect`},
		"can record no_effect for a pod that it deleted"},
	{"x402-settle", []string{`errorReason in ["insufficient_funds", "invalid_network",`, `"invalid_exact_evm_payload_authorization_valid_before",`},
		"can record no_effect for a payment that was broadcast"},
	{"github-merge", []string{`when: response.status in [401, 403, 404, 405, 409, 422] && !response.json.message`},
		"ignores GitHub's rate limit reset, and can record no_effect for a merge that a proxy repeated"},
	{"s3-put", []string{"If-None-Match", `response.status == 412 && response.headers.server in ["AmazonS3", "MinIO"] outcome: no_effect`},
		"can record no_effect for an upload that a proxy repeated"},
	{"s3-delete", []string{"method: DELETE", `response.status == 412 && response.headers.server in ["AmazonS3", "MinIO"] outcome: no_effect`},
		"can record no_effect for a deletion that a proxy repeated"},
	{"delete-object", []string{"method: DELETE", `{when: "response.status in [400, 401, 403, 412]", outcome: no_effect}`},
		"can record no_effect for a deletion that a proxy repeated"},
	{"delete-object", []string{"method: DELETE", `{when: "response.status in [400, 401, 403, 404, 412, 429]", outcome: no_effect}`},
		"can record no_effect for a deletion that a proxy repeated"},
	{"stripe-payment", []string{"/v1/payment_intents", `when: response.status == 402 && response.json.error.type == "card_error" outcome: failed cost:`},
		"does not record the PaymentIntent of a declined payment"},
	{"paypal-payout", []string{`["FAILED", "RETURNED", "REFUNDED", "REVERSED"]`, "auto_for: 720h"},
		"stops polling before an unclaimed payout is returned"},
	{"paypal-payout", []string{"/v1/payments/payouts", "response.status in [400, 401, 403, 422] && has(response.json.name)"},
		"leaves a payout unknown, or not retryable, when PayPal rejects the access token"},
	{"stripe-payment", []string{`404] && response.json.error.type == "invalid_request_error" && !has(response.json.error.payment_intent) outcome: no_effect`},
		"records no_effect for a payment that waits for approval in Stripe, and may still be made"},
	{"stripe-refund", []string{"/v1/refunds", `404] && response.json.error.type == "invalid_request_error" outcome: no_effect`},
		"records no_effect for a refund that waits for approval in Stripe, and may still be made"},
	{"paypal-payout", []string{"/v1/payments/payouts", "[400, 403, 422] && has(response.json.name) && !response.text"}, acceptsAnyCode},
	{"twilio-sms", []string{"/Messages.json", "404] && has(response.json.code) outcome: no_effect"}, acceptsAnyCode},
	{"resend-email", []string{"last_event", `422]", outcome: no_effect}`}, acceptsAnyCode},
	{"resend-email", []string{"last_event", `"invalid_idempotency_key", "invalid_api_key", "restricted_api_key", "suspended_api_key",`},
		"does not retry an email if Resend rejects the API key with 400 or 403"},
	{"github-merge", []string{"x-ratelimit-reset", `422] && !response.json.message.lowerAscii().contains("already") outcome: no_effect`}, acceptsAnyCode},
	{"x402-settle", []string{`403 && !response.text.matches("transaction|errorReason") outcome: no_effect`}, acceptsAnyCode},
	{"card-payment", []string{"payload.customer", `404] && !response.text.lowerAscii().contains("idempoten") outcome: no_effect`}, acceptsAnyCode},
	{"refund", []string{"references.charge", `404] && !response.text.lowerAscii().contains("idempoten") outcome: no_effect`}, acceptsAnyCode},
	{"email", []string{"payload.subject", `422] && !response.text.lowerAscii().contains("idempoten") outcome: no_effect`}, acceptsAnyCode},
	{"delete-object", []string{"method: DELETE", `{when: "response.status in [400, 403]", outcome: no_effect}`}, acceptsAnyCode},
	{"card-payment", []string{"# Use a probe to verify that the service charges once per key", "resubmit_same_key: true"}, assumesIdempotency},
	{"refund", []string{"# Use a probe to verify that the service refunds once per key", "resubmit_same_key: true"}, assumesIdempotency},
	{"email", []string{"such as Mailpit, ignore the key, so resubmit_same_key", "resubmit_same_key: true"}, assumesIdempotency},
	{"s3-delete", []string{"method: DELETE", `response.headers["x-amz-version-id"] == precondition.version_id`, "not_found_is_conclusive: true"},
		"records no_effect for a deletion that was undone"},
	{"stripe-refund", []string{"/v1/refunds", "!has(payload.payment) || payload.amount <= references.payment.cost"},
		"skips its conditions for a payment_intent"},
	{"twilio-sms", []string{"/Messages.json", "exposes: [to, text]"}, keepsPrivateText},
	{"s3-put", []string{"X-Amz-Meta-Effect", "# payload: protected exposes: [key]"}, keepsPrivateText},
	{"resend-email", []string{"last_event", exposedSubject}, keepsPrivateText},
	{"email", []string{"payload.subject", exposedSubject}, keepsPrivateText},
}

const exposedSubject = `remove "subject" if it can be private. payload: protected exposes: [to, subject]`

const keepsPrivateText = "keeps a message's text, subject or content in the log, where it cannot be erased"

const assumesIdempotency = "assumes that the service acts once per key, so that a resubmission can repeat the action"

const acceptsAnyCode = "records no_effect whatever the error's code, although a service can add one for an action that it performs later"

// checkOutdatedExamples reports the unretired operation versions that have the rules of an outdated example, or
// that an earlier release has generated to expose too much. It only warns about one that has a successor.
func checkOutdatedExamples(h *home.Home, contracts []*operation.Contract) (found []Diagnosis) {
	retired, _ := h.Retired()                // checkVersions reports any error
	policy, _ := os.ReadFile(h.PolicyFile()) // and checkPolicyFile this one
	for _, c := range contracts {
		fault, next := findOutdated(c, string(policy))
		if fault == "" || slices.Contains(retired, home.Retired{Operation: c.Name, Version: c.Version}) {
			continue
		}
		diagnose := newFaultDiagnosis
		if slices.ContainsFunc(contracts, func(o *operation.Contract) bool { return o.Name == c.Name && o.Version > c.Version }) {
			diagnose = newWarningDiagnosis
		}
		found = append(found, diagnose("operations", fmt.Sprintf("%s version %d %s", c.Name, c.Version, fault),
			append(next, ", and then run: ", hint.New("operation retire", "%s %s", c.Name, c.Version))...))
	}
	return found
}

// findOutdated returns the first fault of a file, or "", and the steps that lead to its successor.
func findOutdated(c *operation.Contract, policy string) (fault string, next []any) {
	text := strings.Join(strings.Fields(c.Text), " ")
	isPlainByChoice := strings.Contains(c.Text, "\npayload: plain")
	for _, old := range outdatedExamples {
		isMissing := func(fragment string) bool { return !strings.Contains(text, fragment) }
		if slices.ContainsFunc(old.fragments, isMissing) || old.fault == keepsPrivateText && isPlainByChoice {
			continue
		}
		return fmt.Sprintf("has rules from an outdated %s example, which %s", old.name, old.fault), []any{"with a scratch directory as DIR, run ",
			unrelatedCommand{hint.New("init", "--example %s --data DIR", old.name)}, "; apply its rules as a new version"}
	}
	if _, unread := rulesync.NarrowDraft(c, c.Text, policy); len(unread) > 0 {
		return "keeps " + strings.Join(unread, ", ") + " in the log, because an earlier effectd dev exposed every number",
			[]any{`in a new version, remove the comment above "exposes", and the fields that may be private, as effectd dev now does at its start; apply it`}
	}
	if strings.HasPrefix(text, "# Generated by effectd operation import.") && c.Payload == operation.PayloadPlain && !isPlainByChoice && len(c.Exposes) > 0 {
		return "was imported by an earlier release, and keeps every payload in the log, where it cannot be erased",
			[]any{`import it again as a new version, or state "payload: plain" in a new version if no field can be private; apply it`}
	}
	return "", nil
}
