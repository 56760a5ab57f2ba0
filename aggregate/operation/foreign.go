package operation

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"cel.dev/cel-go/common/types"
)

// This file finds the rules that rest on a status alone. It gives them the responses of routers, gateways
// and web frameworks, which say nothing about the action.

// foreignBodies are the formats of such responses, over the status and its text.
var foreignBodies = []struct{ mediaType, format string }{
	{"", ""},
	{"text/plain", "%[1]d %[2]s"},
	{"text/plain", "%[1]d page not found"},
	{"text/html", "<html><head><title>%[1]d %[2]s</title></head><body><h1>%[2]s</h1></body></html>"},
	{"application/json", "{}"},
	{"application/json", `{"status":%[1]d,"code":%[1]d,"error":%[2]q,"message":%[2]q,"detail":%[2]q,"title":%[2]q,"success":false,"ok":false}`},
	{"application/json", `{"status":"error","error":{"code":%[1]d,"message":%[2]q},"errors":[{"message":%[2]q}],"retryable":true}`},
	{"application/json", `{"statusCode":%[1]d,"status_code":%[1]d,"httpStatus":%[1]d,"errorCode":%[1]d,"code":"%[1]d","status":"%[1]d",` +
		`"error":{"status":%[1]d,"statusCode":%[1]d},"message":"Resource not found"}`},
}

var statusTexts = map[int64]string{400: "Bad Request", 401: "Unauthorized", 403: "Forbidden", 404: "Not Found", 409: "Conflict", 410: "Gone",
	429: "Too Many Requests", 500: "Internal Server Error", 502: "Bad Gateway", 503: "Service Unavailable", 504: "Gateway Timeout"}

// timeoutBodies are what common gateways send with status 504.
var timeoutBodies = []string{"upstream request timeout", `{"message":"Endpoint request timed out"}`}

// foreignResponses returns responses with the status that any program on the way to the service can give.
func foreignResponses(status int64) (out []Response) {
	if status == 504 {
		for _, body := range timeoutBodies {
			out = append(out, Response{Status: status, Body: []byte(body)})
		}
	}
	for _, b := range foreignBodies {
		body := []byte(b.format)
		if len(body) > len("{}") {
			body = fmt.Appendf(nil, b.format, status, statusTexts[status])
		}
		out = append(out, Response{Status: status, Headers: map[string]string{"content-type": b.mediaType}, Body: body},
			Response{Status: status, Headers: map[string]string{"content-type": b.mediaType, "server": "nginx", "retry-after": "1"}, Body: body})
	}
	return out
}

// vagueErrorPattern matches the words with which a service only repeats that something went wrong, or reports a timeout.
var vagueErrorPattern = regexp.MustCompile(`(?i)^(((internal|server|api|unknown|unexpected|service|gateway|bad)[ _-]?)*(error|exception|failure|unavailable)?|failed)$` +
	`|timed?[ _-]?out|deadline`)

// buildVagueResponses returns responses that have the members that r reads, but none of the specific
// values that it tests for. They have no status.
func (x *examiner) buildVagueResponses(r *rule, s sample) []Response {
	reads := x.findReads(x.find(r.name), s)
	isSpecific := func(v any) bool { word, _ := v.(string); return word == "" || !vagueErrorPattern.MatchString(word) }
	for path, values := range reads.equals {
		reads.equals[path] = slices.DeleteFunc(values, isSpecific)
	}
	maps.DeleteFunc(reads.hints, func(_ string, v any) bool { return isSpecific(v) })
	return reads.buildResponses([]any{"x1"}, []any{int64(0)})
}

// findSingledOutStatus returns the first of the statuses for which rules[i] decides on a body of its own choice.
// It returns false if the same body also decides with one of the `others`, because the rule then rests on the body.
func (x *examiner) findSingledOutStatus(rules []rule, i int, statuses, others []int64, s sample) (int64, bool) {
	responses := x.findReads(x.find(rules[i].name), s).buildResponses(placeholderValues, []any{int64(0)})
	decides := func(status int64) bool {
		return slices.ContainsFunc(responses, func(a Response) bool {
			a.Status = status
			v, ok := x.match(rules[:i+1], x.sampleScope(s, a))
			return ok && v.Rule == rules[i].name
		})
	}
	at := slices.IndexFunc(statuses, decides)
	if at < 0 || slices.ContainsFunc(others, decides) {
		return 0, false
	}
	return statuses[at], true
}

// findUnprovenStatus returns the first of the statuses for which rules[i] decides, although the response
// is a foreign one or one of `more`.
func (x *examiner) findUnprovenStatus(rules []rule, i int, statuses []int64, more []Response, s sample) (int64, bool) {
	r := &rules[i]
	// A sample cannot stand for every effect, so such a rule counts unless the status excludes it.
	readsEffect := slices.ContainsFunc(r.when.uses, func(u variableUse) bool { return u.path[0] != "response" })
	readsContent := slices.ContainsFunc(r.when.uses, func(u variableUse) bool {
		return u.path[0] == "response" && !slices.Equal(u.path, []string{"response", "status"})
	})
	in := x.sampleInput(s)
	for _, status := range statuses {
		known := map[string]any{"response.status": status}
		if match, _, _ := r.when.Eval(known); match == types.False {
			continue
		}
		isCertain := func(earlier rule) bool {
			match, _, _ := earlier.when.Eval(known)
			return match == types.True && earlier.providerRef == nil
		}
		if readsEffect && !readsContent && !slices.ContainsFunc(rules[:i], isCertain) {
			return status, true
		}
		for _, a := range slices.Concat(foreignResponses(status), more) {
			a.Status = status
			if v, ok := x.match(rules[:i+1], x.newResponseScope(a, in)); ok && v.Rule == r.name {
				return status, true
			}
		}
	}
	return 0, false
}
