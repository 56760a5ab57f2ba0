package probe

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// An attempt is one request, its response, and the contract's verdict on that response.
type attempt struct {
	in       operation.Input
	err      error // if non-nil, no response was received
	response operation.Response
	verdict  operation.Verdict
	excerpt  string // the beginning of the body, with secrets redacted
}

const maxExcerptLen = 160

func (p *prober) roundTrip(in operation.Input) attempt {
	a := attempt{in: in}
	var call operation.Call
	call, a.err = p.Contract.HTTPSend(in)
	if a.err != nil {
		return a
	}
	a.response, a.err = p.Do(p.ctx, call)
	if a.err != nil {
		return a
	}
	a.verdict, _ = p.Contract.Classify(a.response, in)
	text := strings.Join(strings.Fields(p.Contract.Scrubber(in, a.response.Tokens...).Text(string(a.response.Body))), " ")
	a.excerpt = fmt.Sprintf("%.*s", maxExcerptLen, text)
	return a
}

func (a attempt) succeeded() bool { return a.verdict.Outcome == events.OutcomeSucceeded }

// providerRef returns the provider reference of a successful attempt, or "" if there is none.
func (a attempt) providerRef() string {
	if !a.succeeded() {
		return ""
	}
	return a.verdict.ProviderRef
}

// isRefused reports whether the service rejected the request because of the request's content.
// Authentication errors, timeouts, cancellations, failed dependencies and rate limits do not count.
func (a attempt) isRefused() bool {
	status := a.response.Status
	if a.err != nil || a.succeeded() || a.verdict.Retry || slices.Contains([]int64{401, 403, 407, 408, 424, 429, 444, 460, 499}, status) {
		return false
	}
	return status >= 400 && status < 500 || a.verdict.Outcome == events.OutcomeNoEffect
}

// String describes the result of the attempt. The description is worded to complete a sentence that
// starts with "the request", for example "succeeded with status 200".
func (a attempt) String() string {
	switch {
	case a.err != nil:
		return "got no response: " + a.err.Error()
	case a.providerRef() != "":
		return "succeeded with reference " + a.providerRef()
	case a.succeeded():
		return fmt.Sprintf("succeeded with status %d", a.response.Status)
	}
	text := fmt.Sprintf("got status %d (%s)", a.response.Status, a.verdict.Outcome)
	if a.verdict.Outcome == "" {
		text = fmt.Sprintf("got status %d (no outcome rule matches)", a.response.Status)
	}
	if a.excerpt != "" {
		text += ": " + a.excerpt
	}
	return text
}
