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

// Doubt is what an examination found: an expression that has no value for something that
// the contract itself allows.
type Doubt struct {
	Line, Column int
	Key          string // as in a [Fault]
	Says         string
	Next         string // what helps
	// Warning: it is refused before anything happens, or depends on what the service answers.
	Warning bool
}

// Examination is what became of a contract's expressions when they were tried.
type Examination struct {
	Payloads int      // that were tried
	Rules    int      // that some answer was found for
	Untried  []string // rules for which none was found
	Doubts   []Doubt  // in the order of the text
}

// examiner tries the expressions of a contract with payloads that its schema allows, and
// rules with answers made of what they read.
type examiner struct {
	*Contract
	root *node
	out  Examination
	// precondition has every member that the contract reads. It is nil if none was found.
	precondition events.Raw
}

// Examine tries every expression of a proposed contract.
func Examine(c *Contract) Examination {
	x := &examiner{Contract: c, root: (&compiler{format: c.Format}).parse([]byte(c.Text))}
	samples := c.samples()
	for i := range samples {
		samples[i].Payload = c.withSampleReferences(samples[i].Payload)
	}
	x.out.Payloads = len(samples)
	if len(samples) == 0 {
		x.doubt("input", "no payload was found that it allows, so nothing was tried", "give one in examples, beside type", true)
		x.out.Doubts = append(x.out.Doubts, c.warnings...)
		return x.out
	}
	x.precondition = x.choosePrecondition(samples[0])
	for _, s := range samples {
		x.target(s)
		x.sent(s)
	}
	x.rules("outcomes", c.outcomes, samples)
	x.checkAmbiguousStatuses(samples[0])
	x.checkRepeatedMethod(samples[0])
	if r := c.Reconcile; r != nil {
		x.rules("reconcile.rules", r.rules, samples)
		if x.find("reconcile.resubmit_rules") != nil {
			x.rules("reconcile.resubmit_rules", c.resubmitRules, samples)
		}
		if next := x.find("reconcile.query.next"); next != nil {
			x.term(next.key, r.query.next, x.answersFor(next, samples[0]), samples)
		}
		for i := range r.rules {
			x.checkListRule(&r.rules[i])
		}
	}
	x.out.Doubts = append(x.out.Doubts, c.warnings...)
	slices.SortStableFunc(x.out.Doubts, func(a, b Doubt) int { return cmp.Or(a.Line-b.Line, a.Column-b.Column) })
	return x.out
}

// doubt notes the first thing that is found at a key.
func (x *examiner) doubt(key, says, next string, warning bool) {
	if slices.ContainsFunc(x.out.Doubts, func(d Doubt) bool { return d.Key == key && (!d.Warning || warning) }) {
		return
	}
	// The result of another effect has no schema, so a failure with the sample proves nothing.
	if n := x.find(key); n != nil && strings.HasPrefix(says, "not computable") && readsResult.MatchString(n.text) {
		return
	}
	x.out.Doubts = slices.DeleteFunc(x.out.Doubts, func(d Doubt) bool { return d.Key == key })
	x.add(key, says, next, warning)
}

var readsResult = regexp.MustCompile(`\breferences\b\S*\bresult\b`)

// add records a doubt, also if the key already has one.
func (x *examiner) add(key, says, next string, warning bool) {
	d := Doubt{Line: 1, Column: 1, Key: key, Says: says, Next: next, Warning: warning}
	if at := x.find(key); at != nil {
		d.Line, d.Column = at.line, at.column
	}
	x.out.Doubts = append(x.out.Doubts, d)
}

// find is the value at a key, or the nearest that there is above it.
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

// of names the payload that something was tried with.
func (s sample) of() string {
	if s.about == "" {
		return "for every payload"
	}
	return "for a payload " + map[bool]string{true: "", false: "with "}[strings.HasPrefix(s.about, "without ")] + s.about
}

// next is what helps against a payload for which there is no value.
func (s sample) next() string {
	if absent, ok := strings.CutPrefix(s.about, "without "); ok {
		return "ask has(payload." + absent + ") first, or put it into required"
	}
	return "compute it for every payload that input allows, or have input allow fewer"
}

// target tries what is bound before anything is sent.
func (x *examiner) target(s sample) {
	if _, err := x.Resource(s.Payload); err != nil {
		x.unrendered("resource", err, s)
	}
	v := x.scope(Input{Payload: s.Payload})
	for _, term := range x.cost {
		key := "cost." + string(term.unit)
		value, err := term.program.eval(v)
		if err != nil {
			x.doubt(key, "not computable "+s.of(), s.next(), false)
		} else if _, ok := amountOf(value); !ok {
			x.doubt(key, "not an integer from 0 to 2^53−1 "+s.of(), "round it up, as int(payload.amount * 100 + 0.999) does, or have input allow fewer payloads", false)
		}
	}
}

// unrendered tells an expression that cannot be computed from a value that is refused on
// purpose, since it does not fit its place.
func (x *examiner) unrendered(key string, err error, s sample) {
	if errors.Is(err, errExpression) || errors.Is(err, errBody) {
		x.doubt(key, "not computable "+s.of(), s.next(), false)
		return
	}
	says := err.Error()
	if i := strings.LastIndex(says, ": "); i >= 0 {
		says = says[i+2:]
	}
	x.doubt(key, "refused "+s.of()+": "+says, "say so in input, as with minLength: 1, and whoever asks is told sooner", true)
}

// input is what an effect gives to expressions.
func (x *examiner) input(s sample) Input {
	resource, _ := x.Resource(s.Payload)
	return Input{Payload: s.Payload, Precondition: x.precondition, Resource: resource, EffectID: "01JZ8M6B7C8D9E0F1G2H3J4K5M", IdempotencyKey: events.IdempotencyKey("ek_" + events.ZeroDigest),
		ProviderRef: "ref-1", SentAt: time.Unix(1_700_000_000, 0), Secret: func(string) (string, bool) { return "secret", true }}
}

// choosePrecondition returns a valid precondition that has every member that the contract reads.
// A precondition has no schema, so it prefers the filler with which the requests can be built.
func (x *examiner) choosePrecondition(s sample) (chosen events.Raw) {
	if x.Precondition == nil {
		return nil
	}
	for _, filler := range []any{"x1", "1", int64(1), string(events.ZeroDigest)} {
		in := x.input(s)
		if in.Precondition = x.samplePrecondition(filler); x.CheckPrecondition(in.Precondition) != nil {
			continue
		}
		if len(x.unsendable(in)) == 0 {
			return in.Precondition
		}
		if chosen == nil {
			chosen = in.Precondition
		}
	}
	return chosen
}

// unsendable builds the send, the query and the preview, and returns the errors by key.
func (x *examiner) unsendable(in Input) map[string]error {
	_, send := x.HTTPSend(in)
	_, write := x.FileWrite(in)
	_, query := x.HTTPQuery(in)
	_, preview := x.HTTPPreview(in)
	out := map[string]error{}
	for _, err := range []error{send, write, query, preview} {
		if errors.Is(err, ErrUnsendable) && !errors.Is(err, ErrPrecondition) {
			key, _, _ := strings.Cut(err.Error(), ": ")
			out[key] = err
		}
	}
	return out
}

// sent tries the requests with the sample precondition, and without one if that is allowed.
func (x *examiner) sent(s sample) {
	in, p := x.input(s), x.Precondition
	if p != nil && p.Required && in.Precondition == nil {
		return // no valid request is known
	}
	failed := x.unsendable(in)
	for key, err := range failed {
		x.unrendered(key, err, s)
	}
	if p != nil && !p.Required {
		without := in
		without.Precondition = nil
		for key := range x.unsendable(without) {
			if len(failed) == 0 {
				x.doubt(key, "not computable for a request without a precondition, which then ends as no_effect", "set precondition.required: true", true)
			}
		}
	}
	in.ProviderRef = ""
	if _, err := x.HTTPQuery(in); errors.Is(err, ErrNameless) && x.Reconcile.AutoFor == 0 {
		x.doubt("reconcile.query", "asks by provider_ref alone, which nobody knows of an effect whose answer was lost: it stays unknown", "ask by idempotency_key", true)
	}
}

func readsOf(sources ...string) *reads {
	r := &reads{equals: map[string][]any{}, unbound: map[string][]any{}, hints: map[string]any{}, absent: map[string]bool{}}
	for _, source := range sources {
		r.in(source)
	}
	return r
}

// rules tries rules with answers that have what they read.
func (x *examiner) rules(key string, rules []rule, samples []sample) {
	for i := range rules {
		r := &rules[i]
		at := x.find(r.name)
		if at == nil {
			continue
		}
		answers := x.answersFor(at, samples[0])
		matching := slices.DeleteFunc(slices.Clone(answers), func(a Response) bool {
			v, err := r.when.eval(x.answered(samples[0], a))
			return err != nil || v != types.True
		})
		if len(matching) == 0 {
			x.unmatched(r, answers, samples[0])
			continue
		}
		x.out.Rules++
		for _, s := range samples {
			if _, err := r.when.eval(x.answered(s, matching[0])); err != nil {
				x.doubt(r.name+".when", "not computable "+s.of()+": then the rule is no match", s.next(), false)
			}
		}
		for name, p := range r.terms() {
			x.term(r.name+"."+name, p, matching, samples)
		}
	}
}

// terms are the expressions of a rule beside when, by their keys.
func (r *rule) terms() map[string]*program {
	out := map[string]*program{}
	if r.providerRef != nil {
		out["provider_ref"] = r.providerRef
	}
	if r.result != nil {
		out["result"] = r.result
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

// term tries one expression of a rule: some answer must give it a value, with every
// payload, and numbers must do so with a fraction if they do without, and the reverse.
func (x *examiner) term(key string, p *program, answers []Response, samples []sample) {
	fails := func(s sample, a Response) bool { _, err := p.eval(x.answered(s, a)); return err != nil }
	good := slices.IndexFunc(answers, func(a Response) bool { return !fails(samples[0], a) })
	if good < 0 {
		x.doubt(key, "not computable with any answer that the rule matches", "look at what the service answers", true)
		return
	}
	for _, s := range samples {
		if fails(s, answers[good]) {
			x.doubt(key, "not computable "+s.of(), s.next(), false)
		}
	}
	var whole, fraction *Response
	for i, a := range answers {
		switch a.Headers["filled-with"] {
		case "20":
			whole = &answers[i]
		case "20.5":
			fraction = &answers[i]
		}
	}
	if whole != nil && fraction != nil && fails(samples[0], *whole) != fails(samples[0], *fraction) {
		x.doubt(key, "computable for only one of the answers 20 and 20.5", "write double(…) around the number", false)
	}
}

// unmatched says of a rule that no answer was found for whether it can be computed at all.
func (x *examiner) unmatched(r *rule, answers []Response, s sample) {
	for _, a := range answers {
		if _, err := r.when.eval(x.answered(s, a)); err == nil {
			x.out.Untried = append(x.out.Untried, r.name)
			return
		}
	}
	x.doubt(r.name+".when", "not computable with any answer that was tried: then the rule is no match", "look at what the service answers, and ask has(…) of what may be missing", true)
}

func (x *examiner) answered(s sample, a Response) *scope {
	return x.responseScope(a, x.input(s))
}

// withSampleReferences gives each effect that p names a provider reference, and a result that has
// every member that an expression reads.
func (c *Contract) withSampleReferences(p Payload) Payload {
	values := events.References{}
	for _, r := range c.References(c.Exposed(p)) {
		result := readsOf(c.sampled...).made(int64(20), "references", r.Field, "result")
		values[r.Field] = events.Reference{EffectID: r.Effect, ProviderRef: "ref-0", Result: events.CanonicalOf(result)}
	}
	return p.WithReferences(values)
}
