package operation

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// A Doubt describes a potential problem that [Examine] found in a contract. For example, an
// expression might fail on a payload that the contract's schema allows.
type Doubt struct {
	Line, Column int
	Key          string // path to the contract key, in the same format as Fault.Key
	Says         string
	Next         string // suggested fix
	// Warning is true if the problem is minor: either it only causes a request to be refused before
	// anything is sent, or whether it occurs depends on how the service responds.
	Warning bool
	Hazard  Hazard // the name of an error that `because` can lift
}

// An Examination is the result of evaluating a contract's expressions on sample inputs.
type Examination struct {
	Payloads int      // number of sample payloads
	Rules    int      // number of rules that matched a sample response
	Untried  []string // names of the rules that did not match any sample response
	Doubts   []Doubt  // in source order
}

// An examiner tests a contract against generated samples. It evaluates the contract's expressions
// on payloads that satisfy the schema. To test a rule, it generates responses that contain the
// fields used by that rule.
type examiner struct {
	*Contract
	root *node
	out  Examination
	// precondition is a sample precondition that contains every field used by the contract. It is
	// nil if no valid sample could be generated.
	precondition events.Raw
	unevaluable  []string // the keys whose expressions have failed with an error
}

// newBareExaminer returns an examiner that can find keys and report problems, but has no samples.
func newBareExaminer(c *Contract) *examiner {
	return &examiner{Contract: c, root: (&compiler{format: c.Format}).parse([]byte(c.Text))}
}

func newExaminer(c *Contract) (*examiner, []sample) {
	x, samples := newBareExaminer(c), c.generateSamples()
	for i := range samples {
		samples[i].Payload = c.withSampleReferences(samples[i].Payload)
	}
	if len(samples) > 0 {
		x.precondition = x.choosePrecondition(samples[0])
	}
	return x, samples
}

// Examine evaluates every expression of a proposed contract on sample inputs. It also reports the
// contract's [Contract.Refusals].
func Examine(c *Contract) Examination {
	x, samples := newExaminer(c)
	x.out.Payloads = len(samples)
	if len(samples) == 0 {
		x.reportProblem("input", "cannot generate a payload that satisfies this schema, so no expression was tested", "add a valid payload to \"examples\" at the "+
			"top level of the input schema", true)
	} else {
		x.checkExpressions(samples)
	}
	x.findRefusals(samples)
	slices.SortStableFunc(x.out.Doubts, func(a, b Doubt) int { return cmp.Or(a.Line-b.Line, a.Column-b.Column) })
	return x.out
}

func (x *examiner) checkExpressions(samples []sample) {
	for _, s := range samples {
		x.checkResourceKeyAndCost(s)
		x.checkRequests(s)
	}
	x.checkConditions(samples)
	x.checkRules("outcomes", x.outcomes, samples)
	if r := x.Reconcile; r != nil {
		x.checkRules("reconcile.rules", r.rules, samples)
		if x.find("reconcile.resubmit_rules") != nil {
			x.checkRules("reconcile.resubmit_rules", x.resubmitRules, samples)
		}
		if next := x.find("reconcile.query.next"); next != nil {
			x.checkExpression(next.key, r.query.next, x.buildSampleResponses(next, samples[0]), samples)
		}
	}
}

// reportProblem records a problem at a contract key, unless that key already has a problem of equal
// or higher severity.
func (x *examiner) reportProblem(key, message, next string, warning bool) {
	if slices.ContainsFunc(x.out.Doubts, func(d Doubt) bool { return d.Key == key && (!d.Warning || warning) }) {
		return
	}
	x.out.Doubts = slices.DeleteFunc(x.out.Doubts, func(d Doubt) bool { return d.Key == key })
	x.add(key, message, next, warning)
}

// reportUnevaluable records that the expression at a key fails under the given circumstances. It
// ignores an expression that reads the result of a referenced effect, because results have no schema,
// so the sample result is only a guess.
func (x *examiner) reportUnevaluable(key, circumstances, next string, warning bool) {
	if n := x.find(key); n != nil && referenceResultPattern.MatchString(n.text) {
		return
	}
	if !warning {
		x.unevaluable = append(x.unevaluable, key)
	}
	if n := x.find(key); n != nil && x.root.get("input") == nil && strings.Contains(n.text, "payload") {
		return // without a schema, the sample payload has no fields
	}
	x.reportProblem(key, "cannot be evaluated "+circumstances, next, warning)
}

var referenceResultPattern = regexp.MustCompile(`\breferences\b\S*\bresult\b`)

// add records a problem at key without checking whether one has already been reported there.
func (x *examiner) add(key, message, next string, warning bool) {
	d := Doubt{Line: 1, Column: 1, Key: key, Says: message, Next: next, Warning: warning}
	if at := x.find(key); at != nil {
		d.Line, d.Column = at.line, at.column
	}
	x.out.Doubts = append(x.out.Doubts, d)
}

// find returns the node at key, or nil if there is none.
func (x *examiner) find(key string) (found *node) {
	var walk func(n *node)
	walk = func(n *node) {
		if n.key == key {
			found = n
		}
		for _, f := range n.fields {
			walk(f.value)
		}
		for _, item := range n.items {
			walk(item)
		}
	}
	walk(x.root)
	return found
}

// describe returns a phrase that identifies the sample in a message.
func (s sample) describe() string {
	switch {
	case s.absent != "":
		return "for a payload without " + s.absent
	case s.changed != "":
		return "for a payload with " + s.changed
	}
	return "for every payload"
}

// hint suggests how to fix an expression that fails for the sample.
func (s sample) hint() string {
	if s.absent != "" {
		return "check has(payload." + s.absent + ") before reading the field, or add the field to \"required\" in the input schema"
	}
	if s.changed == "" {
		return "check the field names that the expression reads, and make it handle every payload that the input schema allows"
	}
	return "make the expression handle every payload that the input schema allows, or make the schema stricter"
}

// checkResourceKeyAndCost evaluates the resource, business key and cost bound for the sample
// payload, and reports any failures.
func (x *examiner) checkResourceKeyAndCost(s sample) {
	if _, err := x.Resource(s.Payload); err != nil {
		x.reportRenderError("resource", err, s)
	}
	if _, err := x.BusinessKey(s.Payload); err != nil {
		x.reportRenderError("unique.key", err, s)
	}
	v := x.newScope(Input{Payload: s.Payload})
	for _, term := range x.cost {
		key := "cost." + string(term.unit)
		value, err := term.program.eval(v)
		if err != nil {
			x.reportUnevaluable(key, s.describe(), s.hint(), false)
		} else if _, ok := toAmount(value); !ok {
			x.reportProblem(key, "the cost is not an integer from 0 to 2^53−1 "+s.describe(), "round the cost up, as in int(payload.amount "+
				"* 100 + 0.999), or make the input schema stricter", false)
		}
	}
}

// reportRenderError records an error from rendering the value at key. An expression that fails to
// evaluate is reported as an error. A value that is deliberately rejected, such as an empty path
// segment, is reported only as a warning.
func (x *examiner) reportRenderError(key string, err error, s sample) {
	if errors.Is(err, errTemplateExpressionFailed) || errors.Is(err, errValueExpressionFailed) {
		x.reportUnevaluable(key, s.describe(), s.hint(), false)
		return
	}
	if failed, hasKey := errors.AsType[renderError](err); hasKey {
		err = failed.cause
	}
	x.reportProblem(key, "the value is rejected "+s.describe()+": "+err.Error(), "add a constraint such as \"minLength: 1\" to the input schema, so "+
		"that callers get the error earlier", true)
}

// sampleInput returns an [Input] that describes a hypothetical effect with the sample's payload.
func (x *examiner) sampleInput(s sample) Input {
	resource, _ := x.ResourceOfStep(s.Payload, "key")
	return Input{Payload: s.Payload, Precondition: x.precondition, Resource: resource, EffectID: "01JZ8M6B7C8D9E0F1G2H3J4K5M", IdempotencyKey: events.IdempotencyKey("ek_" + events.ZeroDigest),
		ProviderRef: "ref-1", SentAt: time.Unix(1_700_000_000, 0), Secret: func(string) (string, bool) { return "secret", true }}
}

// choosePrecondition returns a valid sample precondition that contains every field used by the
// contract. Because preconditions do not have a schema, it tries several placeholder values, and
// prefers one for which all of the requests can be built.
func (x *examiner) choosePrecondition(s sample) (chosen events.Raw) {
	if x.Precondition == nil {
		return nil
	}
	for _, filler := range []any{"x1", "1", int64(1), string(events.ZeroDigest)} {
		in := x.sampleInput(s)
		in.Precondition = x.samplePrecondition(filler)
		if x.CheckPrecondition(in.Precondition) != nil {
			continue
		}
		if len(x.tryBuildRequests(in)) == 0 {
			return in.Precondition
		}
		if chosen == nil {
			chosen = in.Precondition
		}
	}
	return chosen
}

// tryBuildRequests tries to build the contract's send, query and preview requests. It returns a map
// from each contract key that failed to its error.
func (x *examiner) tryBuildRequests(in Input) map[string]error {
	_, send := x.HTTPSend(in)
	_, write := x.FileWrite(in)
	_, call := x.ToolCall(in)
	_, query := x.HTTPQuery(in)
	_, preview := x.HTTPPreview(in)
	out := map[string]error{}
	for _, err := range []error{send, write, call, query, preview} {
		if errors.Is(err, ErrUnsendable) && !errors.Is(err, ErrPrecondition) {
			failed, _ := errors.AsType[renderError](err)
			out[cmp.Or(failed.key, "precondition")] = err
		}
	}
	return out
}

// checkRequests checks that the contract's requests can be built for the sample payload and the
// sample precondition. If the precondition is optional, it also checks that they can be built
// without one.
func (x *examiner) checkRequests(s sample) {
	in, p := x.sampleInput(s), x.Precondition
	if p != nil && p.Required && in.Precondition == nil {
		return // no sample could be generated for the required precondition
	}
	failed := x.tryBuildRequests(in)
	for key, err := range failed {
		x.reportRenderError(key, err, s)
	}
	if p != nil && !p.Required {
		without := in
		without.Precondition = nil
		for key := range x.tryBuildRequests(without) {
			if len(failed) == 0 {
				x.reportUnevaluable(key, "when a request does not include a precondition, so such "+
					"requests always end as no_effect", "set \"precondition.required\" to true", true)
			}
		}
	}
	in.ProviderRef = ""
	if _, err := x.HTTPQuery(in); errors.Is(err, ErrNameless) && x.Reconcile.AutoFor == 0 {
		x.reportProblem("reconcile.query", "the query identifies the effect only by provider_ref, which comes from the service's response; "+
			"if that response is lost, the effect stays unknown", "change the query to use idempotency_key", true)
	}
}

func newReadSet(sources ...string) *readSet {
	r := &readSet{equals: map[string][]any{}, loopVars: map[string][]any{}, hints: map[string]any{}, absent: map[string]bool{},
		named: map[string]bool{}}
	for _, source := range sources {
		r.addSource(source)
	}
	return r
}

// checkRules tests each rule against sample responses, which are generated to contain the fields
// used by that rule.
func (x *examiner) checkRules(key string, rules []rule, samples []sample) {
	for i := range rules {
		r := &rules[i]
		at := x.find(r.name)
		if at == nil {
			continue
		}
		responses := x.buildSampleResponses(at, samples[0])
		matching := slices.DeleteFunc(slices.Clone(responses), func(a Response) bool {
			v, err := r.when.eval(x.sampleScope(samples[0], a))
			return err != nil || v != types.True
		})
		if len(matching) == 0 {
			x.reportUnmatched(r, responses, samples[0])
			continue
		}
		x.out.Rules++
		for _, s := range samples {
			if _, err := r.when.eval(x.sampleScope(s, matching[0])); err != nil {
				x.reportUnevaluable(r.name+".when", s.describe()+", so the rule does not match", s.hint(), false)
			}
		}
		for name, p := range r.expressionsByKey() {
			x.checkExpression(r.name+"."+name, p, matching, samples)
		}
		x.checkRetryAfter(r, matching, samples[0])
	}
}

// checkRetryAfter warns if a rule's `retry_after` gives only values that are not delays. The type
// checker cannot tell, because a member of a response has no static type.
func (x *examiner) checkRetryAfter(r *rule, responses []Response, s sample) {
	if r.retryAfter == nil {
		return
	}
	isDelay := func(a Response) bool {
		v, err := r.retryAfter.eval(x.sampleScope(s, a))
		return err == nil && (v.Type() == types.DurationType || v.Type() == types.TimestampType)
	}
	if !slices.ContainsFunc(responses, isDelay) {
		x.reportProblem(r.name+".retry_after", "the value is not a duration or a timestamp, so it delays nothing",
			`convert it, as in duration(string(response.json.wait) + "s")`, true)
	}
}

// expressionsByKey returns all of the rule's expressions except `when`, indexed by contract key.
func (r *rule) expressionsByKey() map[string]*program {
	out := map[string]*program{}
	if r.providerRef != nil {
		out["provider_ref"] = r.providerRef
	}
	if r.result != nil {
		out["result"] = r.result
	}
	if r.retryAfter != nil {
		out["retry_after"] = r.retryAfter
	}
	for _, t := range r.cost {
		out["cost."+string(t.unit)] = t.program
	}
	for _, d := range r.audit {
		out["audit."+d.name] = d.program
	}
	for _, d := range r.cleanup {
		out["cleanup."+d.name] = d.program
	}
	return out
}

// checkExpression checks that one of a rule's expressions can be evaluated. There must be a sample
// response for which the expression succeeds with every sample payload. The expression must also
// work regardless of whether the numbers in the response are integers or decimals.
func (x *examiner) checkExpression(key string, p *program, responses []Response, samples []sample) {
	fails := func(s sample, a Response) bool { _, err := p.eval(x.sampleScope(s, a)); return err != nil }
	good := slices.IndexFunc(responses, func(a Response) bool { return !fails(samples[0], a) })
	if good < 0 {
		x.reportUnevaluable(key, "for any sample response that matches the rule", "check the expression against a real "+
			"response from the service", true)
		return
	}
	for _, s := range samples {
		if fails(s, responses[good]) {
			x.reportUnevaluable(key, s.describe(), s.hint(), false)
		}
	}
	var whole, fraction *Response
	for i, a := range responses {
		switch a.Headers["filled-with"] {
		case "20":
			whole = &responses[i]
		case "20.5":
			fraction = &responses[i]
		}
	}
	if whole != nil && fraction != nil && fails(samples[0], *whole) != fails(samples[0], *fraction) {
		x.reportUnevaluable(key, "for one of the two number types that the service may return, integers (20) or "+
			"decimals (20.5)", "wrap the number in double(…)", false)
	}
}

// reportUnmatched records a rule that matched no sample response. The rule is reported as a [Doubt]
// only if its condition failed to evaluate on every response.
func (x *examiner) reportUnmatched(r *rule, responses []Response, s sample) {
	for _, a := range responses {
		if _, err := r.when.eval(x.sampleScope(s, a)); err == nil {
			x.out.Untried = append(x.out.Untried, r.name)
			return
		}
	}
	x.reportUnevaluable(r.name+".when", "for any sample response, so the rule does not match", "check the expression against a real "+
		"response from the service, and test optional fields with has(…)", true)
}

func (x *examiner) sampleScope(s sample, a Response) *scope {
	return x.newResponseScope(a, x.sampleInput(s))
}

// withSampleReferences returns p with sample values for each effect that p refers to. Each sample
// result and cost contains all of the fields used by the contract's expressions.
func (c *Contract) withSampleReferences(p Payload) Payload {
	values := events.References{}
	for _, r := range c.References(c.Exposed(p)) {
		reads := newReadSet(c.sampled...)
		value := func(filler any, member string) any { return reads.sampleValue(filler, "references", r.Field, member) }
		name, _ := value("earlier", "operation").(string)
		units, _ := value(int64(20), "cost").(map[string]any)
		cost := events.Amounts{"units": 20}
		for unit := range units {
			cost[events.Unit(unit)] = 20
		}
		values[r.Field] = events.Reference{EffectID: r.Effect, ProviderRef: "ref-0", Result: events.CanonicalOf(value(int64(20), "result")),
			Operation: events.OperationName(name), Resource: "resource-0", Cost: cost, Outcome: events.OutcomeSucceeded}
	}
	return p.WithReferences(values)
}
