package operation

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// A condition is a requirement on a payload's exposed fields and on the effects that it refers to.
type condition struct {
	key     string // such as "conditions[0]"
	source  string
	when    *program
	message string
}

// maxConditionMessageLen is the maximum length of a condition's message, in bytes.
const maxConditionMessageLen = 1024

func (c *compiler) parseConditions(n *node, l *exprCompiler, exposes []string) (all []condition) {
	if c.format < 4 {
		return nil
	}
	first := len(l.referenceUses)
	for _, item := range c.parseListItems(n, maxListItems) {
		s := c.parseSection(item, "when", "message")
		when, message := s.requireField("when"), joinLines(c.parseStringValue(s.get("message")))
		if len(message) > maxConditionMessageLen {
			c.errorf(s.get("message"), "must not be longer than %d bytes", maxConditionMessageLen)
		}
		p := c.compileExpression(when, l, payloadVars, types.BoolKind)
		if p == nil {
			continue
		}
		c.checkExposed(when, p, exposes)
		if message == "" {
			message = "the request does not meet the operation's condition " + joinLines(when.text)
		}
		all = append(all, condition{key: item.key, source: when.text, when: p, message: message})
	}
	for i := first; i < len(l.referenceUses); i++ {
		l.referenceUses[i].inCondition = true
	}
	return all
}

func joinLines(text string) string { return strings.Join(strings.Fields(text), " ") }

// HasConditions reports whether the contract has a `conditions` section.
func (c *Contract) HasConditions() bool { return len(c.conditions) > 0 }

// CheckConditions returns the message of the first condition that is false or cannot be evaluated,
// as an error. In the second case, it adds the cause. It reads only the exposed fields and the references of p.
func (c *Contract) CheckConditions(p Payload) error {
	return c.firstUnmet(p, func(holds bool, _ error) bool { return !holds })
}

// CheckKnownConditions is like [Contract.CheckConditions], but skips a condition that cannot be
// evaluated. It is for callers without a ledger, which may know only some values of a reference.
func (c *Contract) CheckKnownConditions(p Payload) error {
	return c.firstUnmet(p, func(holds bool, err error) bool { return !holds && err == nil })
}

func (c *Contract) firstUnmet(p Payload, isUnmet func(holds bool, err error) bool) error {
	if len(c.conditions) == 0 {
		return nil
	}
	v := c.newConditionScope(p)
	for _, k := range c.conditions {
		holds, err := k.eval(v)
		switch {
		case !isUnmet(holds, err):
		case err == nil || err.Error() == "no such key: outcome": // an effect that is not finished
			return errors.New(k.message)
		default:
			return fmt.Errorf("%s (%s cannot be evaluated: %.200s)", k.message, k.key, err.Error())
		}
	}
	return nil
}

// newConditionScope returns a scope that is the same for a protected payload and for its copy in
// the log. `references` is defined even if the payload has none, so that has() can test it.
func (c *Contract) newConditionScope(p Payload) *scope {
	exposed := Payload{value: c.Exposed(p), references: p.references}
	if exposed.references == nil {
		exposed.references = map[string]any{}
	}
	return c.newScope(Input{Payload: exposed})
}

func (k condition) eval(v *scope) (holds bool, err error) {
	value, err := k.when.eval(v)
	if err == nil && value.Type() != types.BoolType {
		err = errors.New("the result is not a boolean")
	}
	return err == nil && value == types.True, err
}

// checkConditions reports conditions that cannot be evaluated for a sample, or that compare an
// outcome with a value that it never has.
func (x *examiner) checkConditions(samples []sample) {
	outcomes := []any{string(events.OutcomeSucceeded), string(events.OutcomeFailed), string(events.OutcomePartial), string(events.OutcomeNoEffect)}
	for _, k := range x.conditions {
		compared := newReadSet(k.source).equals
		for _, field := range x.refs {
			for _, value := range compared[pathKey([]any{"references", field, "outcome"})] {
				if !slices.Contains(outcomes, value) {
					x.reportProblem(k.key+".when", fmt.Sprintf("references.%s.outcome is never %#v", field, value),
						"compare it with \"succeeded\", \"failed\", \"partial\" or \"no_effect\"", false)
				}
			}
		}
		for _, s := range samples {
			if _, err := k.eval(x.newConditionScope(s.Payload)); err != nil {
				x.reportUnevaluable(k.key+".when", s.describe()+", so such a request is refused", s.hint(), true)
			}
		}
	}
	for _, field := range x.refs {
		x.checkOutcomeIsTested(field)
	}
}

// checkOutcomeIsTested warns if a condition reads a cost or a result that may not be final.
func (x *examiner) checkOutcomeIsTested(field string) {
	if slices.ContainsFunc(x.conditions, func(k condition) bool { return k.when.readsPath("references", field, "outcome") }) {
		return
	}
	for _, k := range x.conditions {
		for _, member := range []string{"cost", "result"} {
			if k.when.readsPath("references", field, member) {
				x.reportProblem(k.key+".when", fmt.Sprintf("reads references.%s.%s, but no condition tests the outcome, so the effect may have "+
					"failed or may still be running", field, member), fmt.Sprintf(`add references.%s.outcome == "succeeded"`, field), true)
			}
		}
	}
}
