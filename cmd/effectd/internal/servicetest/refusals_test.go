package servicetest

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// A service can add an error code for an action that it performs later, so no contract may conclude
// anything from a code that it does not list.
func TestUnlistedErrorCodesProveNothing(t *testing.T) {
	t.Parallel()
	stripe := []string{
		`{"error": {"type": "invalid_request_error", "code": "approval_required"}}`,
		`{"error": {"type": "invalid_request_error", "code": "unheard_of"}}`,
		`{"error": {"type": "card_error", "code": "unheard_of"}}`,
		`{"error": {"type": "card_error", "code": "unheard_of", "payment_intent": {"id": "pi_1"}}}`,
		`{"error": {"type": "card_error", "code": "card_declined", "payment_intent": {"id": "pi_1", "status": "unheard_of"}}}`,
		`{"error": {"type": "unheard_of"}}`,
	}
	generic := []string{`{"error": {"code": "unheard_of"}}`, `{"code": "unheard_of"}`, `{"name": "unheard_of"}`}
	s3 := []string{"<Error><Code>UnheardOf</Code></Error>"}
	x402 := append([]string{`{"success": false, "errorReason": "unheard_of", "transaction": ""}`, `{"errorType": "unheard_of"}`}, generic...)
	bodies := map[string][]string{
		"stripe-payment": stripe, "stripe-refund": stripe, "s3-put": s3, "s3-delete": s3, "x402-settle": x402, "x402-payment": x402,
		"card-payment": generic, "refund": generic, "email": generic, "delete-object": generic, "resend-email": generic,
		"paypal-payout":     {`{"name": "UNHEARD_OF"}`, `{"name": "UNPROCESSABLE_ENTITY", "details": [{"issue": "UNHEARD_OF"}]}`},
		"twilio-sms":        {`{"code": 21699}`},
		"github-merge":      {`{"message": "The merge will follow a review"}`},
		"kubernetes-delete": {`{"kind": "Status", "status": "Failure", "reason": "UnheardOf", "message": "postponed"}`},
	}
	files := must(filepath.Glob("../../contracts/*.yaml"))(t)
	if len(files) != len(bodies) {
		t.Fatalf("%d contracts have sample errors, want all %d", len(bodies), len(files))
	}
	for name, samples := range bodies {
		contract, in := loadSampleContract(t, name)
		headers := []string{"retry-after", "1"}
		if strings.HasPrefix(name, "s3-") {
			headers = append(headers, "server", "AmazonS3")
		}
		for _, body := range samples {
			for status := int64(300); status < 600; status++ {
				if v, ok := contract.Classify(newPageResponse(status, body, headers...), in); ok {
					t.Errorf("%s: %d %s proves %q by %s, want nothing", name, status, body, v.Outcome, v.Rule)
				}
			}
		}
	}
}

// A proxy can repeat a PUT or a DELETE that has taken effect. A refusal that the first request can
// have caused therefore proves no_effect only if it comes directly from the service.
func TestRefusalsThroughProxyProveNothing(t *testing.T) {
	t.Parallel()
	const conflict = `{"kind": "Status", "reason": "Conflict", "message": "Operation cannot be fulfilled on Pod \"web-0\": the %s in the precondition (1) does not match"}`
	for _, c := range []struct {
		contract, server string
		status           int64
		body             string
	}{
		{"kubernetes-delete", "", 409, fmt.Sprintf(conflict, "UID")},
		{"kubernetes-delete", "", 409, fmt.Sprintf(conflict, "ResourceVersion")},
		{"kubernetes-delete", "", 429, "Too many requests, please try again later."},
		{"github-merge", "github.com", 405, `{"message": "Pull Request is not mergeable"}`},
		{"github-merge", "GitHub.com", 409, `{"message": "Head branch was modified."}`},
		{"github-merge", "github.com", 403, `{"message": "You have exceeded a secondary rate limit."}`},
		{"s3-put", "AmazonS3", 412, ""},
		{"s3-put", "AmazonS3", 409, "<Error><Code>ConditionalRequestConflict</Code></Error>"},
		{"s3-put", "MinIO", 412, "<Error><Code>PreconditionFailed</Code></Error>"},
		{"s3-delete", "AmazonS3", 412, ""},
		{"s3-delete", "AmazonS3", 412, "<Error><Code>PreconditionFailed</Code></Error>"},
		{"s3-delete", "MinIO", 429, "<Error><Code>TooManyRequests</Code></Error>"},
		{"delete-object", "", 412, ""},
		{"delete-object", "", 429, ""},
	} {
		contract, in := loadSampleContract(t, c.contract)
		var direct []string
		if c.server != "" {
			direct = []string{"server", c.server}
		}
		if v, _ := contract.Classify(newPageResponse(c.status, c.body, direct...), in); v.Outcome != events.OutcomeNoEffect {
			t.Errorf("%s: %d %s proves %q, want no_effect", c.contract, c.status, c.body, v.Outcome)
		}
		for _, headers := range [][]string{{"server", "nginx"}, append(direct, "via", "1.1 Caddy")} {
			if v, ok := contract.Classify(newPageResponse(c.status, c.body, headers...), in); ok {
				t.Errorf("%s: %d %s with %v proves %q, want nothing", c.contract, c.status, c.body, headers, v.Outcome)
			}
		}
	}
}

func TestRateLimitsDelayLaterSends(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_800_000_000, 0)
	for _, c := range []struct {
		contract string
		response operation.Response
		want     time.Duration
	}{
		{"github-merge", newPageResponse(403, "{}", "retry-after", "30", "x-ratelimit-remaining", "7", "x-ratelimit-reset", "1800000500"), 30 * time.Second},
		{"github-merge", newPageResponse(403, "{}", "x-ratelimit-remaining", "0", "x-ratelimit-reset", "1800000090"), 90 * time.Second},
		{"github-merge", newPageResponse(429, "{}", "x-ratelimit-remaining", "0", "x-ratelimit-reset", "1800000090"), 90 * time.Second},
		{"github-merge", newPageResponse(403, `{"message": "You have exceeded a secondary rate limit."}`), time.Minute},
		{"x402-settle", newPageResponse(429, "", "retry-after", "5"), 5 * time.Second},
	} {
		contract, in := loadSampleContract(t, c.contract)
		v, _ := contract.Classify(c.response, in)
		if got := v.RetryAfter(c.response, now); !v.Retry || got != c.want {
			t.Errorf("%s: %d %v: retry = %t after %v, want true after %v", c.contract, c.response.Status, c.response.Headers, v.Retry, got, c.want)
		}
	}
}

// GitHub's delay counts in both of its forms, and also if a proxy keeps the refusal from being proof.
func TestGitHubDelayDoesNotDependOnTheRule(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_800_000_000, 0)
	contract, in := loadSampleContract(t, "github-merge")
	for _, headers := range [][]string{{"retry-after", "30", "via", "1.1 Caddy"}, {"retry-after", "Fri, 15 Jan 2027 08:00:30 GMT"}} {
		response := newPageResponse(403, "{}", headers...)
		if v, _ := contract.Classify(response, in); v.RetryAfter(response, now) != 30*time.Second {
			t.Errorf("%v: delay = %v, want 30s", headers, v.RetryAfter(response, now))
		}
	}
}

// The query takes an unexplained 409 for the conflict of the second check, so every other 409 must
// be marked as inconclusive.
func TestKubernetesConflictFromAdmissionIsInconclusive(t *testing.T) {
	t.Parallel()
	contract, in := loadSampleContract(t, "kubernetes-delete")
	for message, isLeftToQuery := range map[string]bool{
		`Operation cannot be fulfilled on pods \"a\": StorageError: Precondition failed: UID in precondition: u1`: true,
		`admission webhook \"b\" denied the request: Precondition failed: UID in precondition`:                    false,
		`pods \"a\" is forbidden: busy`: false,
	} {
		v, ok := contract.Classify(newPageResponse(409, `{"kind": "Status", "message": "`+message+`"}`), in)
		if got := v.NoMatch() == (operation.Verdict{}).NoMatch(); ok || got != isLeftToQuery {
			t.Errorf("%s: verdict %+v, want none, and a status for the query: %t", message, v, isLeftToQuery)
		}
	}
}

// The PaymentIntent of a declined payment is recorded, so that it can be finished or canceled.
func TestStripeDeclineRecordsPaymentIntent(t *testing.T) {
	t.Parallel()
	contract, in := loadSampleContract(t, "stripe-payment")
	v, _ := contract.Classify(newPageResponse(402, `{"error": {"type": "card_error", "code": "authentication_required",
		"payment_intent": {"id": "pi_7", "status": "requires_payment_method"}}}`), in)
	if v.Outcome != events.OutcomeFailed || v.ProviderRef != "pi_7" {
		t.Errorf("outcome = %q with reference %q, want failed with pi_7", v.Outcome, v.ProviderRef)
	}
}

// Services differ in the status with which they reject a key. A code that is retried with 401 must
// not end the step with another status.
func TestRejectedKeyIsRetriedWithEveryStatus(t *testing.T) {
	t.Parallel()
	shapes := []string{`{"name": "CODE"}`, `{"code": CODE}`, `{"error": {"type": "invalid_request_error", "code": "CODE"}}`,
		`{"errorType": "CODE"}`, `{"error": "CODE"}`, `<Error><Code>CODE</Code></Error>`}
	word, rejections := regexp.MustCompile(`\w+`), 0
	for _, file := range must(filepath.Glob("../../contracts/*.yaml"))(t) {
		name := strings.TrimSuffix(filepath.Base(file), ".yaml")
		contract, in := loadSampleContract(t, name)
		classify := func(status int64, shape, code string) operation.Verdict {
			v, _ := contract.Classify(newPageResponse(status, strings.Replace(shape, "CODE", code, 1)), in)
			return v
		}
		codes := slices.Compact(slices.Sorted(slices.Values(word.FindAllString(contract.Text, -1))))
		for _, shape := range shapes {
			if classify(401, shape, "99999").Retry { // the contract finds no code in this shape
				continue
			}
			for _, code := range codes {
				// Resend also has this code for a wrong parameter.
				if code == "validation_error" || !classify(401, shape, code).Retry {
					continue
				}
				rejections++
				for _, status := range []int64{400, 403} {
					if v := classify(status, shape, code); v.Outcome != "" && !v.Retry {
						t.Errorf("%s: %d with %s ends the step by %s, want a retry as with 401", name, status, code, v.Rule)
					}
				}
			}
		}
	}
	if rejections < 30 {
		t.Errorf("found %d codes for a rejected key, want at least 30", rejections)
	}
}

func TestOnlyTheRecipientsRefusalsAreExpected(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		contract, source, body string
		want                   bool
	}{
		{"twilio-sms", "send", `{"code": 21610}`, true},
		{"twilio-sms", "send", `{"code": 21606}`, false},
		{"twilio-sms", "query", `{"sid": "x", "status": "undelivered", "error_code": 30003}`, true},
		{"twilio-sms", "query", `{"sid": "x", "status": "undelivered", "error_code": 30007}`, false},
		{"twilio-sms", "query", `{"sid": "x", "status": "failed", "error_code": null}`, false},
		{"resend-email", "query", `{"id": "x", "last_event": "bounced"}`, true},
		{"resend-email", "query", `{"id": "x", "last_event": "failed"}`, false},
		{"resend-email", "webhook", `{"type": "email.suppressed"}`, true},
		{"resend-email", "webhook", `{"type": "email.failed"}`, false},
	} {
		contract, in := loadSampleContract(t, c.contract)
		in.ProviderRef = "x"
		var v operation.Verdict
		switch c.source {
		case "send":
			v, _ = contract.Classify(newPageResponse(400, c.body), in)
		case "query":
			v = must(contract.RunQuery(in, func(operation.Call) (operation.Response, error) { return newPageResponse(200, c.body), nil }))(t).Verdict
		case "webhook":
			v, _ = contract.ClassifyWebhook(operation.NewWebhookRequest(nil, []byte(c.body)), in)
		}
		isQuiet := contract.RuleIsExpected(v.Rule) && (v.Outcome == events.OutcomeNoEffect || len(v.Cost) > 0)
		if v.Outcome == "" || isQuiet != c.want {
			t.Errorf("%s: %s proves %q, and is expected = %v, want an outcome and %v", c.contract, c.body, v.Outcome, isQuiet, c.want)
		}
	}
}
