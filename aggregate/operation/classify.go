package operation

import (
	"cmp"
	"fmt"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/effectd/effectd/events"
)

// A Response is the result returned by a service, an executor or a program.
type Response struct {
	Status  int64             // HTTP status or exit code
	Headers map[string]string // keyed by lower-case name
	Body    []byte            // the adapter is responsible for limiting the body's size
	// Tokens lists the credentials, such as OAuth tokens, that were derived from secrets in order
	// to send the request. Like secrets, they are scrubbed from the response.
	Tokens []string
	// Unframed is true if only the end of the connection marked the end of Body, which may therefore
	// be incomplete.
	Unframed bool
	// StderrCut is true if Headers holds only the end of a program's standard error.
	StderrCut bool
}

// A Verdict is the result of classifying a response, as determined by the first rule that matches
// it. If no rule matches, the verdict is inconclusive, and only the fields that explain why (such
// as Incomplete) can be set.
type Verdict struct {
	Rule     string // name of the rule, such as "outcomes[0]"
	Outcome  events.Outcome
	Means    events.Means
	NotFound bool // the service has no record of the effect; Outcome is then empty
	// NoRecord is true if a query's rule gives `failed` or `no_effect`, but has identified no record of
	// the effect in the response.
	NoRecord bool
	// Unidentified is true if nothing identifies that record, but nothing shows that it is missing either.
	// For a job, that does not set NoRecord.
	Unidentified bool
	ProviderRef  string
	Cost         events.Amounts // measured cost by unit; units whose value is invalid are omitted
	CostInvalid  bool           // a reported cost is not an integer or is out of range
	// Named holds the values that the rule extracted from the response, such as `provider_ref` and
	// `cost`. It is nil if the rule did not extract any.
	Named events.Raw
	// Nameless identifies the first rule that failed to match only because a required value could
	// not be extracted from the response, even though the rule's condition was true.
	Nameless string
	// why the rule identified by Nameless did not match, such as an invalid `provider_ref`
	Lacks string
	// Garbled is true if the response had a success status, but its body was not the JSON or XML
	// that the rules expect. It is also true if the body was incomplete or not decoded.
	Garbled bool
	// Retry is true if the rule sets `retry: true`. In that case, the outcome is always
	// `no_effect`.
	Retry bool
	// Result is the scrubbed value of the rule's result expression, as canonical JSON of at most
	// [events.MaxResult] bytes. It is nil if the rule has no result expression, if the value is
	// null, or if ResultError is set.
	Result events.Raw
	// ResultError explains why the rule's result is missing. A missing result never affects the
	// outcome.
	ResultError string
	// Incomplete is set when a query did not find the effect, but the response does not prove that
	// the effect is absent, for example because more pages remain. It describes the reason
	// (invariant O13).
	Incomplete string
	// NeedsPayload is true if a rule that may match reads a payload that has been shredded.
	NeedsPayload bool
	// Aborted is true if a rule that may match could not read the response (invariant O17).
	// Incomplete then describes the reason.
	Aborted bool
	// Distrusted is true if an unsafe rule has matched although [Input.IsClosed] is set. Incomplete then
	// describes the reason.
	Distrusted bool

	retryAfter ref.Val // the value of the rule's `retry_after`, or nil
	// delaysIfForbidden is true if the Retry-After header of a 403 response counts too.
	delaysIfForbidden bool
}

func (r Response) isSuccess() bool { return r.Status >= 200 && r.Status < 300 }

// IsNotFound reports whether the response's status is 404 or 410.
func (r Response) IsNotFound() bool { return r.Status == 404 || r.Status == 410 }

// NoMatch explains why no rule matched the response.
func (v Verdict) NoMatch() string {
	if v.Incomplete != "" {
		return v.Incomplete
	}
	if v.Nameless == "" {
		return "no rule in the contract matches the response"
	}
	return "no rule in the contract matches the response: " + v.Nameless + "." + v.Lacks
}

// Classify applies the contract's outcome rules to the service's response to the original request.
// It returns false if no rule matches, in which case the outcome is unknown.
func (c *Contract) Classify(r Response, in Input) (Verdict, bool) {
	return c.classifySend(c.outcomes, r, in)
}

// ClassifyResubmit is like [Contract.Classify] for a request that was resent with the same
// idempotency key.
func (c *Contract) ClassifyResubmit(r Response, in Input) (Verdict, bool) {
	return c.classifySend(c.resubmitRules, r, in)
}

// match returns the verdict of the first rule that matches the response in v.
func (c *Contract) match(rules []rule, v *scope) (Verdict, bool) {
	verdict, ok := c.applyRules(rules, v)
	verdict.delaysIfForbidden = c.hasRetryAfter && v.response.Status == 403
	return verdict, ok
}

func (c *Contract) applyRules(rules []rule, v *scope) (Verdict, bool) {
	scrubber := func(limit int) *Scrubber { return c.newScrubberWithLimit(limit, v.Input, v.response.Tokens) }
	nameless, lacks, unevaluated := "", "", ""
	for i := range rules {
		v.abort, v.hasFailed = abort{}, false
		verdict, ok := rules[i].evaluate(v, scrubber)
		if v.abort.cause != "" {
			// A later rule proves nothing, because this one might have matched first.
			return Verdict{Aborted: true, Garbled: v.abort.byBody, Incomplete: rules[i].name + " " + v.abort.cause + ", so the response proves nothing"}, false
		}
		if verdict.NeedsPayload {
			return Verdict{NeedsPayload: true, Incomplete: rules[i].name + " reads the payload, which has been shredded"}, false
		}
		if ok && rules[i].inconclusive {
			return Verdict{Incomplete: "according to " + rules[i].name + ", the response proves nothing"}, false
		}
		if ok && c.mistakesResult(&rules[i], verdict, v) {
			return Verdict{Incomplete: "the response is an empty result or a list that does not name the effect, and " + rules[i].name + " does not " +
				"read its items, so it proves nothing; check the service's records, and let the next version's rule find the effect in the body"}, false
		}
		rules[i].markRecord(&verdict, v)
		if ok && rules[i].needsReadableResponse(verdict, v) && (nameless != "" || v.response.garbled) {
			// The service may have a record that the rules could not read (invariant O9).
			break
		}
		if ok && unevaluated != "" && rules[i].retriesOnStatusAlone(v) {
			return Verdict{Incomplete: unevaluated + ".when cannot be evaluated on the response, which may show the action, and " +
				rules[i].name + " does not read the body"}, false
		}
		if ok {
			v.hasSkippedRule = unevaluated != ""
			return verdict, true
		}
		if v.hasFailed {
			unevaluated = cmp.Or(unevaluated, rules[i].name)
		}
		if nameless == "" {
			nameless, lacks = verdict.Nameless, verdict.Lacks
		}
	}
	return Verdict{Nameless: nameless, Lacks: lacks, Garbled: v.response.garbled}, false
}

// needsReadableResponse reports whether the rule's verdict holds only if no earlier rule has missed the record
// of the action. A job's query is about a record that the service is known to have.
func (r *rule) needsReadableResponse(verdict Verdict, v *scope) bool {
	if verdict.NotFound || verdict.NoRecord {
		return true
	}
	if r.kind == ruleQuery && v.mayShowEarlierAttempt(verdict) {
		return true
	}
	if r.kind != ruleQuery || verdict.Outcome != events.OutcomeNoEffect || v.ProviderRef != "" {
		return false
	}
	isFinding := verdict.ProviderRef != "" && v.response.isSuccess()
	return verdict.Retry || !isFinding
}

// retriesOnStatusAlone reports whether the rule would send a request again only because no earlier rule has found
// it in a query's successful response.
func (r *rule) retriesOnStatusAlone(v *scope) bool {
	return r.kind == ruleQuery && r.retry && v.response.isSuccess() && !r.when.readsBody()
}

// evaluate evaluates the rule against a response. It returns false if the rule does not match or
// cannot be evaluated (invariant O6). The rule's `cost` and `result` expressions have no influence
// on whether it matches, because an invalid cost or result must not change the outcome. The result
// is void if the evaluation has set v.abort.
func (r *rule) evaluate(v *scope, scrubber func(limit int) *Scrubber) (Verdict, bool) {
	v.missed = false
	match, err := r.when.eval(v)
	if err != nil && v.missed {
		return Verdict{NeedsPayload: true}, false
	}
	if err != nil && v.response.isSuccess() && r.when.readsPath("response", "xml") {
		// An XML element parses to a different type depending on whether it occurs once or several
		// times. The condition may have failed for that reason, even though the response contains
		// the effect (invariant O9).
		return Verdict{Nameless: r.name, Lacks: "when cannot be evaluated on the XML response"}, false
	}
	if err != nil || match != types.True {
		v.hasFailed = err != nil
		return Verdict{}, false
	}
	v.missed = false
	verdict, ok := r.extract(v, scrubber)
	if v.missed {
		return Verdict{NeedsPayload: true}, false
	}
	return verdict, ok
}

// extract returns the verdict of a rule whose condition is true.
//
// Without the payload, its hidden values cannot be scrubbed from the response. Only valid costs
// and the concealed provider reference are then recorded.
func (r *rule) extract(v *scope, scrubber func(limit int) *Scrubber) (Verdict, bool) {
	scrub := func(s string) string { return scrubber(len(s)).Text(s) }
	out := Verdict{Rule: r.name, Outcome: r.outcome, Means: r.means, NotFound: r.notFound, Retry: r.retry}
	named := extractedValues{}
	if r.providerRef != nil {
		value, err := r.providerRef.eval(v)
		if err == nil {
			out.ProviderRef, err = toProviderRef(value, scrub)
		}
		if err != nil {
			return Verdict{Nameless: r.name, Lacks: "provider_ref does not evaluate to a valid provider reference"}, false
		}
		if v.Shredded {
			out.ProviderRef = v.ConcealReference(out.ProviderRef)
		}
		named.ProviderRef = out.ProviderRef
	}
	if v.Shredded {
		scrub = func(s string) string {
			if !isRecordable(s) {
				return ""
			}
			return "[shredded]"
		}
	}
	if lacks := r.evalRequirements(v, &named, scrub); lacks != "" {
		return Verdict{Nameless: r.name, Lacks: lacks}, false
	}
	for _, term := range r.cost {
		value, err := term.program.eval(v)
		amount, ok := toAmount(value)
		if err != nil || !ok {
			out.CostInvalid = true
			named.setInvalidCost(term.unit, value, scrub)
			continue
		}
		if out.Cost == nil {
			out.Cost = events.Amounts{}
		}
		out.Cost[term.unit] = amount
		named.setCost(term.unit, amount)
	}
	out.Named = named.canonicalJSON()
	if out.Named == nil && len(r.audit)+len(r.cleanup) > 0 {
		return Verdict{Nameless: r.name, Lacks: "audit produces values that are too long to record in the log"}, false
	}
	if r.result != nil && !v.Shredded {
		out.Result, out.ResultError = r.evaluateResult(v, scrubber)
	}
	if r.retryAfter != nil {
		// A delay that cannot be computed is no delay, whatever the cause.
		detached := *v
		out.retryAfter, _ = r.retryAfter.eval(&detached)
	}
	return out, true
}

func (r *rule) evaluateResult(v *scope, scrubber func(limit int) *Scrubber) (result events.Raw, problem string) {
	// The end of standard error is a useful result, although it cannot prove an outcome.
	isCut := v.response.StderrCut
	v.response.StderrCut = false
	value, err := r.result.eval(v)
	v.response.StderrCut = isCut
	if err != nil {
		return nil, r.name + ".result cannot be computed from the response"
	}
	native, err := toNative(value)
	if err != nil {
		return nil, r.name + ".result is not a JSON value, or contains a number outside the range ±(2^53−1)"
	}
	if native == nil {
		return nil, ""
	}
	native = scrubber(len(events.CanonicalOf(native))).scrubValue(native)
	result = events.CanonicalOf(native)
	if len(result) > events.MaxResult {
		return nil, fmt.Sprintf("%s.result is larger than %d bytes", r.name, events.MaxResult)
	}
	return result, ""
}
