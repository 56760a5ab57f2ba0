package servicetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
)

// describeFinding returns a short summary of a query's result, such as "completed ch_2
// map[usd_cents:5000]".
func describeFinding(c *operation.Contract, f operation.Finding) string {
	v := f.Verdict
	switch {
	case !f.Matched:
		return "nothing"
	case v.NotFound && c.Reconcile.NotFoundIsConclusive:
		return "no_effect"
	case v.NotFound:
		return "not found"
	}
	words := []string{string(v.Outcome)}
	if v.Outcome == "succeeded" {
		words[0] = string(v.Means)
	}
	if v.ProviderRef != "" {
		words = append(words, v.ProviderRef)
	}
	if v.Cost != nil {
		words = append(words, fmt.Sprint(v.Cost))
	}
	return strings.Join(words, " ")
}

func newPageResponse(status int64, body string, headers ...string) operation.Response {
	r := operation.Response{Status: status, Body: []byte(keyPlaceholderReplacer.Replace(body)), Headers: map[string]string{}}
	for i := 0; i < len(headers); i += 2 {
		r.Headers[headers[i]] = keyPlaceholderReplacer.Replace(headers[i+1])
	}
	return r
}

// A query bases its conclusion only on a record that contains the effect's idempotency key or
// provider reference, never on the records of other effects.
func TestBundledQueriesIgnoreUnrelatedRecords(t *testing.T) {
	t.Parallel()
	const others = `{"id": "other", "status": "succeeded", "amount": 7, "amount_received": 7, "metadata": {"effect": "ek_other"}},
		{"id": "manual", "status": "failed", "amount": 7, "metadata": {}}`
	const untagged = `{"id": "bare", "status": "succeeded", "amount": 7}, {"id": "null", "status": "succeeded", "amount": 7, "metadata": null}`
	own := func(status string) string {
		return `{"id": "own", "status": "` + status + `", "amount": 5000, "amount_received": 5000, "last_payment_error": null, "metadata": {"effect": "{key}"}}`
	}
	list := func(more bool, items ...string) operation.Response {
		return newPageResponse(200, fmt.Sprintf(`{"has_more": %t, "data": [%s]}`, more, strings.Join(items, ",")))
	}
	payout := func(key, batch, item string) operation.Response {
		return newPageResponse(200, fmt.Sprintf(`{"batch_header": {"payout_batch_id": "B1", "batch_status": %q, "sender_batch_header": {"sender_batch_id": %q}},
			"items": [{"transaction_status": %q}]}`, batch, key, item))
	}
	merged := newPageResponse(200, `{"merged": true, "merge_commit_sha": "abc1", "head": {"sha": "6dcb09b"}}`)
	gone := newPageResponse(404, `{"kind": "Status", "reason": "NotFound", "details": {"name": "web-0"}}`)
	marked := func(at, more string) operation.Response {
		return newPageResponse(200, `{"metadata": {"uid": "u1", "deletionGracePeriodSeconds": 0, "deletionTimestamp": "`+at+`"`+more+`}}`)
	}
	type pages = []operation.Response

	for i, c := range []struct {
		contract, ref string
		sentStatus    int64
		pages         pages
		want          string
		lastURL       string // if set, the expected suffix of the last page's URL
	}{
		{contract: "card-payment", pages: pages{list(false, others, untagged)}, want: "not found"},
		{contract: "card-payment", pages: pages{list(false, others, untagged, own("succeeded"))}, want: "completed own map[usd_cents:5000]"},
		{contract: "card-payment", pages: pages{list(false, others, own("failed"))}, want: "failed own map[usd_cents:0]"},
		{contract: "card-payment", pages: pages{list(false, others, own("processing"))}, want: "nothing"},
		{contract: "refund", pages: pages{list(false, others, untagged)}, want: "not found"},
		{contract: "refund", pages: pages{list(false, others, untagged, own("succeeded"))}, want: "accepted own"},
		{contract: "refund", pages: pages{list(false, others, own("failed"))}, want: "failed own map[usd_cents:0]"},
		{contract: "delete-object", pages: pages{newPageResponse(200, "", "etag", `"e1"`)}, want: "not found"},
		{contract: "delete-object", pages: pages{newPageResponse(404, "")}, want: "nothing"},

		{contract: "stripe-payment", pages: pages{list(false)}, want: "not found"},
		{contract: "stripe-payment", pages: pages{list(true, others), list(false, others, own("succeeded"))},
			want: "completed own map[usd_cents:5000]", lastURL: "customer=cus_123&limit=100&starting_after=manual"},
		{contract: "stripe-payment", pages: pages{list(false, others, own("processing"))}, want: "accepted own"},
		{contract: "stripe-payment", pages: pages{list(false, others, own("requires_payment_method"))}, want: "nothing"},
		{contract: "stripe-payment", pages: pages{list(false, strings.Replace(own("requires_payment_method"), "null", "{}", 1))}, want: "failed own map[usd_cents:0]"},
		{contract: "stripe-refund", pages: pages{list(false, others)}, want: "not found"},
		{contract: "stripe-refund", pages: pages{list(true, others), list(false, own("succeeded"))},
			want: "accepted own", lastURL: "payment_intent=pi_1&limit=100&starting_after=manual"},
		{contract: "stripe-refund", pages: pages{list(false, others, own("failed"))}, want: "failed own map[usd_cents:0]"},

		{contract: "paypal-payout", ref: "B1", pages: pages{payout("{uuid4}", "SUCCESS", "SUCCESS")}, want: "completed B1"},
		{contract: "paypal-payout", ref: "B1", pages: pages{payout("{uuid4}", "SUCCESS", "UNCLAIMED")}, want: "accepted B1"},
		{contract: "paypal-payout", ref: "B1", pages: pages{payout("{uuid4}", "SUCCESS", "FAILED")}, want: "failed map[usd_cents:0]"},
		{contract: "paypal-payout", ref: "B1", pages: pages{payout("{uuid4}", "SUCCESS", "RETURNED")}, want: "failed map[usd_cents:0]"},
		{contract: "paypal-payout", ref: "B1", pages: pages{payout("{uuid4}", "SUCCESS", "BLOCKED")}, want: "failed"},
		{contract: "paypal-payout", ref: "B1", pages: pages{payout("other", "SUCCESS", "SUCCESS")}, want: "nothing"},
		{contract: "twilio-sms", ref: "SM1", pages: pages{newPageResponse(200, `{"sid": "SM1", "status": "sent"}`)}, want: "accepted", lastURL: "/Messages/SM1.json"},
		{contract: "twilio-sms", ref: "SM1", pages: pages{newPageResponse(200, `{"sid": "SM1", "status": "delivered"}`)}, want: "completed"},
		{contract: "twilio-sms", ref: "SM1", pages: pages{newPageResponse(200, `{"sid": "SM1", "status": "undelivered"}`)}, want: "failed"},
		{contract: "twilio-sms", ref: "SM1", pages: pages{newPageResponse(200, `{"sid": "SM2", "status": "delivered"}`)}, want: "nothing"},
		{contract: "resend-email", ref: "e1", pages: pages{newPageResponse(200, `{"id": "e1", "last_event": "delivered"}`)}, want: "completed"},
		{contract: "resend-email", ref: "e1", pages: pages{newPageResponse(200, `{"id": "e1", "last_event": "bounced"}`)}, want: "failed map[emails:1]"},
		{contract: "resend-email", ref: "e1", pages: pages{newPageResponse(200, `{"id": "e1", "last_event": "queued"}`)}, want: "accepted"},

		{contract: "github-merge", pages: pages{newPageResponse(200, `{"merged": false, "merge_commit_sha": "test", "body": "{key}"}`)}, want: "not found"},
		{contract: "github-merge", pages: pages{merged, newPageResponse(200, `{"sha": "abc1", "message": "Merge\n\nEffect: {key}"}`)},
			want: "completed abc1", lastURL: "/repos/octocat/hello-world/git/commits/abc1"},
		{contract: "github-merge", pages: pages{merged, newPageResponse(200, `{"sha": "abc1", "message": "Merged by a person"}`)}, want: "nothing"},

		{contract: "s3-put", pages: pages{newPageResponse(200, "", "etag", "e1", "x-amz-meta-effect", "{key}")}, want: "completed"},
		{contract: "s3-put", pages: pages{newPageResponse(200, "", "etag", "e1")}, want: "not found"},
		{contract: "s3-put", pages: pages{newPageResponse(404, "")}, want: "not found"},
		{contract: "s3-delete", pages: pages{newPageResponse(200, "", "etag", `"e1"`, "x-amz-version-id", "v1")}, want: "not found"},
		{contract: "s3-delete", pages: pages{newPageResponse(200, "", "etag", `"e2"`, "x-amz-version-id", "v2")}, want: "nothing"},
		{contract: "s3-delete", pages: pages{newPageResponse(200, "", "etag", `"e1"`)}, want: "not found"},
		{contract: "s3-delete", pages: pages{newPageResponse(404, "")}, want: "nothing"},

		{contract: "kubernetes-delete", pages: pages{newPageResponse(200, `{"metadata": {"uid": "u1"}}`)}, want: "no_effect"},
		{contract: "kubernetes-delete", pages: pages{newPageResponse(200, `{"metadata": {"uid": "u1", "deletionTimestamp": "2026-01-01T00:00:00Z"}}`)}, want: "nothing"},
		{contract: "kubernetes-delete", pages: pages{newPageResponse(200, `{"metadata": {"uid": "u2"}}`)}, want: "nothing"},
		{contract: "kubernetes-delete", pages: pages{gone}, want: "nothing"},
		{contract: "kubernetes-delete", sentStatus: 422, pages: pages{gone}, want: "nothing"},
		// The sample precondition has a resource version, so the conflict may have preceded the deletion.
		{contract: "kubernetes-delete", sentStatus: 409, pages: pages{gone}, want: "nothing"},
		{contract: "kubernetes-delete", sentStatus: 422, pages: pages{marked("2026-01-01T00:00:00Z", "")}, want: "accepted u1"},
		{contract: "kubernetes-delete", pages: pages{marked("2026-01-01T00:00:00Z", "")}, want: "nothing"},
		{contract: "kubernetes-delete", sentStatus: 422, pages: pages{marked("2025-12-31T23:59:59Z", "")}, want: "nothing"},
		{contract: "kubernetes-delete", sentStatus: 422, pages: pages{marked("2026-01-01T00:02:00Z", "")}, want: "nothing"},
		{contract: "kubernetes-delete", sentStatus: 422, pages: pages{marked("2026-01-01T00:00:00Z", `, "finalizers": ["a"]`)}, want: "nothing"},
		{contract: "kubernetes-delete", ref: "u1", pages: pages{gone}, want: "completed"},
		{contract: "kubernetes-delete", ref: "u1", pages: pages{newPageResponse(200, `{"metadata": {"uid": "u2"}}`)}, want: "completed"},
		{contract: "kubernetes-delete", ref: "u1", pages: pages{newPageResponse(404, "404 page not found")}, want: "nothing"},
	} {
		t.Run(fmt.Sprint(c.contract, "/", i), func(t *testing.T) {
			contract, in := loadSampleContract(t, c.contract)
			in.ProviderRef, in.SentStatus = c.ref, c.sentStatus
			var last operation.Call
			f := must(contract.RunQuery(in, func(call operation.Call) (next operation.Response, _ error) {
				if len(c.pages) == 0 {
					t.Fatalf("unexpected request for %s", call.URL)
				}
				last, next, c.pages = call, c.pages[0], c.pages[1:]
				return next, nil
			}))(t)
			if got := describeFinding(contract, f); got != c.want || len(c.pages) > 0 || !strings.HasSuffix(last.URL, c.lastURL) {
				t.Errorf("concludes %q from %s with %d pages left, want %q", got, last.URL, len(c.pages), c.want)
			}
			// A GET would fail for an object larger than the response size limit.
			if isStore := strings.HasPrefix(c.contract, "s3-") || c.contract == "delete-object"; isStore != (last.Method == "HEAD") {
				t.Errorf("the query uses %s", last.Method)
			}
		})
	}
}
