package reconciler

import (
	"fmt"
	"net/http"

	"github.com/effectd/effectd/aggregate/operation"
)

// isUnanswered reports whether a response that did not match any rule should be treated as if the
// service had not answered the query. That is the case if the status is not 2xx, or if the rules
// expect JSON and the body is not JSON.
func isUnanswered(status int64, v operation.Verdict) bool {
	return !v.Distrusted && (status < 200 || status > 299 || v.Garbled)
}

// describeUnanswered explains why a query was not answered, and suggests the next step.
func describeUnanswered(status int64) string {
	hint := "check the service and reconcile again"
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden, status == http.StatusProxyAuthRequired:
		hint = "the credentials were rejected, so check the operation's secrets"
	case status == http.StatusNotFound, status == http.StatusGone:
		return fmt.Sprintf("the contract has no rule for the answer to the query (status %d), so it proves nothing; "+
			"if the service should have the action, check the query's URL", status)
	case status == http.StatusMethodNotAllowed:
		hint = "the contract has no rule for this status, so check the query's URL"
	case status == http.StatusTooManyRequests:
		hint = "the service is busy, so reconcile again later"
	case status >= 500:
		hint = "the service reported a server error, so reconcile again later"
	case status >= 300 && status < 400:
		hint = "effectd does not follow redirects, so check the query's URL"
	case status >= 200 && status < 300:
		hint = "the response is not JSON, which the contract's rules require; check the query's URL"
	}
	return fmt.Sprintf("the service did not answer the query (status %d); %s", status, hint)
}
