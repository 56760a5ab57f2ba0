package operation

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// This file describes the requests that a proxy repeats when its connection to the service breaks.
// Go's transport, and therefore Caddy and Traefik, repeats a request without a body if its method
// is GET or it has one of replayHeaders (see Request.isReplayable in net/http). nginx repeats GET,
// PUT and DELETE if it has another upstream server.

var replayHeaders = []string{"idempotency-key", "x-idempotency-key"}

func isReplayHeader(name string) bool { return slices.Contains(replayHeaders, strings.ToLower(name)) }

// needsKeyHeader reports whether the key header is sent even without a body. A query or webhook
// that uses the key could not find an effect whose key the service never received.
func (c *Contract) needsKeyHeader() bool {
	if c.Idempotency != nil || c.Webhook != nil && (!c.Webhook.ByReference || rulesRead(c.Webhook.rules, "idempotency_key")) {
		return true
	}
	return c.Reconcile.reads("idempotency_key")
}

func rulesRead(rules []rule, variable string) bool {
	return slices.ContainsFunc(rules, func(r rule) bool {
		for _, p := range r.expressionsByKey() {
			if p.readsPath(variable) {
				return true
			}
		}
		return r.when.readsPath(variable)
	})
}

// hasPromise reports whether the service acts only once on a proxy's repeat, which can arrive while
// the first request is still running.
func (i *Idempotency) hasPromise() bool { return i != nil && i.Concurrent }

func isRepeatedByMethod(method string) bool { return method != "POST" && method != "PATCH" }

// checkRepeats reports a request that a proxy may repeat, if the service may then act twice or a
// rule may mistake the response to the second request for the outcome of the first.
func (x *examiner) checkRepeats(samples []sample) {
	if x.send == nil {
		return
	}
	header, key := x.findReplayHeader(samples)
	unpromised := header != "" && !x.Idempotency.hasPromise()
	if unpromised {
		x.addHazard(repeatedByProxy, key, "a request without a body has the header "+header+", so proxies such as Caddy and Traefik repeat it if "+
			"their connection breaks, and the contract does not promise that the service then acts only once",
			"set idempotency.concurrent if the service promises that, send a body, or use a header with another name in idempotency.header")
	}
	var statuses []int64
	outcomes := []events.Outcome{events.OutcomeNoEffect}
	switch byMethod := isRepeatedByMethod(x.send.method); {
	case !x.Idempotency.hasPromise() && (byMethod || header != ""):
		statuses, outcomes = []int64{404, 410, 409, 412}, append(outcomes, events.OutcomeFailed)
	case byMethod:
		statuses = []int64{404, 410}
	}
	if header != "" && !unpromised {
		statuses = append(statuses, 409) // the service's response while the first request is running
	}
	var s sample
	if len(samples) > 0 {
		s = samples[0]
	}
	// Only nginx repeats a PUT or DELETE by its method, and a rule can recognize its Server header.
	isNamed := header == "" && x.send.method != "GET"
	for _, r := range x.outcomes {
		if len(statuses) == 0 || !slices.Contains(outcomes, r.outcome) {
			continue
		}
		if status := x.findRepeatStatus(r, statuses, isNamed, s); status != 0 {
			x.addHazard(refusalOfRepeat, r.name+".when", fmt.Sprintf("the rule records %s for status %d, but if a proxy retries the %s "+
				"request, the service can return %[2]d even though the first request took effect, and the action could then be done twice", r.outcome, status, x.send.method),
				"remove this status from the rule, so that the effect stays unknown until it is reconciled")
		}
	}
}

// alreadyDonePattern matches the error codes with which services refuse a request that they have
// already performed. A rule that requires another code is assumed to interpret the status correctly.
var alreadyDonePattern = regexp.MustCompile(`(?i)not.?found|no.?such.?(key|object|entity|resource|file)|missing|gone|deleted|already|exist|precondition|mismatch`)

// findRepeatStatus returns the first of the statuses for which r matches a likely response to a
// repeat, or 0. If isNamed is set, the proxy has named itself in the response.
func (x *examiner) findRepeatStatus(r rule, statuses []int64, isNamed bool, s sample) int64 {
	responses := []Response{{Body: []byte("{}")}}
	if at := x.find(r.name); at != nil {
		responses = append(responses, slices.DeleteFunc(x.buildSampleResponses(at, s), func(a Response) bool {
			return a.Status != 200 || !alreadyDonePattern.Match(a.Body) // each body occurs with every status
		})...)
	}
	for _, status := range statuses {
		for _, a := range responses {
			headers := map[string]string{}
			if maps.Copy(headers, a.Headers); isNamed {
				headers["server"] = "nginx"
			}
			if v, ok := x.Classify(Response{Status: status, Headers: headers, Body: a.Body}, x.sampleInput(s)); ok && v.Rule == r.name {
				return status
			}
		}
	}
	return 0
}

// findReplayHeader returns the header that makes a request without a body repeatable, and the
// contract key that causes it. It returns "" if there is no such header, or no such request.
func (x *examiner) findReplayHeader(samples []sample) (header, key string) {
	isEmptyFor := func(s sample) bool {
		body, err := x.send.renderBody(x.newScope(x.sampleInput(s)))
		return err == nil && len(body) == 0
	}
	if (x.send.body != nil || x.send.defaultBody) && !slices.ContainsFunc(samples, isEmptyFor) {
		return "", ""
	}
	for _, h := range x.send.headers {
		if isReplayHeader(h.name) {
			return h.name, "adapter.headers." + h.name
		}
	}
	switch name := x.KeyHeader(); {
	case !isReplayHeader(name) || !x.needsKeyHeader():
		return "", ""
	case x.Idempotency != nil:
		return name, "idempotency"
	default:
		return name, "adapter.method"
	}
}

// IdentifiesAttempt reports whether the query or its rules read the idempotency key or the effect ID.
// Any other query can also find the request of an attempt that has been replaced.
func (r *Reconcile) IdentifiesAttempt() bool {
	return r.reads("idempotency_key") || r.reads("effect_id")
}

func (r *Reconcile) reads(variable string) bool {
	if r == nil || r.query == nil {
		return false
	}
	return r.query.readsPath(variable) || r.query.next.readsPath(variable) || rulesRead(r.rules, variable)
}
