package operation

import (
	"encoding/json/v2"
	"slices"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// A contract can require more evidence than the service's report of success. Its `audit` section
// lists values that must be recorded, and its `cleanup` section lists conditions that must be true.
// Evidence that does not meet these requirements is inconclusive, regardless of where it came from.

// requirements holds the names that are listed in a contract's `audit` and `cleanup` sections.
type requirements struct{ audit, cleanup []string }

// A requirement pairs a name from the contract's `audit` or `cleanup` section with the expression
// that a rule uses to compute its value.
type requirement struct {
	name    string
	program *program
}

// maxRequirements is the maximum length of the `audit` and `cleanup` lists. The limit ensures that
// all of their values fit in an effect's evidence.
const maxRequirements = 8

func (c *compiler) parseRequirements(out *Contract, s section) {
	read := func(key string) []string {
		n := s.get(key)
		if n != nil && n.shape == listNode && len(n.items) == 0 {
			c.errorf(n, "the list is empty; remove this setting")
		}
		return c.parseNameList(n, maxRequirements, events.ValidToken, "1 to 64 characters long and contain only a-z, 0-9, \"-\" and \"_\"")
	}
	if c.format < 2 {
		return
	}
	out.Audit, out.Cleanup = read("audit"), read("cleanup")
	c.required = requirements{out.Audit, out.Cleanup}
}

// parseRuleRequirements parses the expressions that a rule provides for the names in the contract's
// `audit` and `cleanup` sections.
func (c *compiler) parseRuleRequirements(r *rule, s section, l *exprCompiler, vars varSet) {
	if c.format < 2 {
		return
	}
	success := r.outcome == events.OutcomeSucceeded
	read := func(key string, names []string, needed bool, results []types.Kind) (out []requirement) {
		n := s.get(key)
		if n != nil && !success && r.outcome != "" {
			c.errorf(n, "%q is only allowed with \"outcome: succeeded\"", key)
			return nil
		}
		for _, f := range c.parseMapFields(n, maxRequirements) {
			if !slices.Contains(names, f.name) {
				c.errorAt(f.line, f.column, f.value.key, "this name is not declared by the contract; add it to the top-level %q list", key)
			}
			out = append(out, requirement{f.name, c.compileExpression(f.value, l, vars, results...)})
		}
		for _, name := range names {
			if needed && !slices.ContainsFunc(out, func(d requirement) bool { return d.name == name }) {
				c.errorAt(s.line, s.column, joinKey(joinKey(s.key, key), name), "this field is missing; the contract "+
					"requires it for every successful outcome")
			}
		}
		return out
	}
	r.audit = read("audit", c.required.audit, success, auditKinds)
	r.cleanup = read("cleanup", c.required.cleanup, success && r.means != events.MeansAccepted, boolKinds)
}

// evalRequirements evaluates the rule's audit and cleanup expressions and collects their values. It
// returns a description of the first unmet requirement, or "" if all are met.
func (r *rule) evalRequirements(v *scope, named *extractedValues, scrub func(string) string) (lacks string) {
	for _, d := range r.audit {
		value, err := d.program.eval(v)
		recorded := ""
		if _, isBool := value.(types.Bool); isBool {
			err = errNotText // a boolean such as `"receipt": false` is not a valid audit value
		}
		if err == nil {
			recorded, err = toTemplateText(value)
		}
		recorded = scrub(recorded)
		if err != nil || !isRecordable(recorded) {
			return "audit." + d.name + " does not evaluate to a value that can be recorded"
		}
		if named.Audit == nil {
			named.Audit = map[string]string{}
		}
		named.Audit[d.name] = recorded
	}
	for _, d := range r.cleanup {
		if done, err := d.program.eval(v); err != nil || done != types.True {
			return "cleanup." + d.name + " does not evaluate to true"
		}
		if named.Cleanup == nil {
			named.Cleanup = map[string]bool{}
		}
		named.Cleanup[d.name] = true
	}
	return ""
}

// Lacking checks the evidence for a successful outcome against the contract's requirements. It
// returns the first requirement that is not met, such as "audit.receipt", or "" if all of them are
// met. Cleanup requirements do not apply to a job that has been accepted but has not completed.
func (c *Contract) Lacking(means events.Means, named events.Raw) string {
	if len(c.Audit)+len(c.Cleanup) == 0 {
		return ""
	}
	var evidence struct {
		Audit   map[string]any `json:"audit"`
		Cleanup map[string]any `json:"cleanup"`
	}
	_ = json.Unmarshal(named, &evidence) // malformed evidence fails the checks below
	for _, name := range c.Audit {
		if value, ok := evidence.Audit[name].(string); !ok || !isRecordable(value) {
			return "audit." + name
		}
	}
	for _, name := range c.Cleanup {
		if done, ok := evidence.Cleanup[name].(bool); means != events.MeansAccepted && (!ok || !done) {
			return "cleanup." + name
		}
	}
	return ""
}
