package owner

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/home"
)

// policyTestCmd evaluates a policy on example requests.
type policyTestCmd struct {
	policyFileFlags
	Policy string `placeholder:"FILE" type:"existingfile" help:"Policy file (default: policy.cedar in the configuration directory)."`
	File   string `arg:"" type:"existingfile" help:"YAML file with a list of examples. Each example can have the fields \"name\", \"principal\", \"role\", \"operation\", \"version\", \"task\", \"subject\", \"payload\", \"auth\", \"action\" and \"expect\"."`
}

// An ExampleResult is the policy's decision on one example.
type ExampleResult struct {
	Name   string           `json:"name"`
	OK     bool             `json:"ok"`
	Expect string           `json:"expect"`
	Got    string           `json:"got,omitzero"`
	Err    string           `json:"fault,omitzero"` // why the example could not be evaluated
	Asked  []actionDecision `json:"asked"`
}

// An actionDecision records whether one action is allowed, and which policies led to that decision.
// DecidedBy is empty if the action is denied because no policy permits it.
type actionDecision struct {
	Action    string           `json:"action"`
	Allow     bool             `json:"allow"`
	DecidedBy []PolicyCitation `json:"decided_by"`
	// Errors lists the policies that could not be evaluated. A `permit` policy that fails to
	// evaluate is ignored, whereas a `forbid` policy that fails is treated as if it had matched.
	Errors []PolicyCitation `json:"errors,omitzero"`
}

// PolicyCitation identifies a policy that took part in a decision.
type PolicyCitation struct {
	ID   string `json:"id"`
	Line int    `json:"line"`
	Says string `json:"says,omitzero"` // the evaluation error
}

// Run implements the command. The exit code is 1 if any decision is unexpected.
func (c *policyTestCmd) Run(e *cli.Env) error {
	h, err := c.openRules(c.Policy)
	if err != nil {
		return err
	}
	var examples []example
	text, err := home.ReadText(c.File)
	if err == nil {
		err = home.ParseYAML(c.File, text, &examples)
	}
	if err != nil {
		return err
	}
	if len(examples) == 0 {
		return fmt.Errorf("%s contains no examples", c.File)
	}
	users, err := h.Users()
	if err != nil {
		return err
	}
	p, contracts, err := c.read(e, h, cmp.Or(c.Policy, h.PolicyFile()))
	if err != nil {
		return err
	}
	eval := evaluator{p, contracts, users}
	results := make([]ExampleResult, len(examples))
	for i, x := range examples {
		results[i] = eval.evaluate(x)
	}
	return printResults(e, results)
}

// printResults prints each example's result, followed by a count of the examples that passed.
func printResults(e *cli.Env, all []ExampleResult) error {
	wrong := 0
	out := cli.NewPage(e.Out)
	for _, a := range all {
		if !a.OK {
			wrong++
		}
		if e.JSON {
			e.PrintJSON(a)
			continue
		}
		out.Row(map[bool]string{true: "✓", false: "✗"}[a.OK], a.Name, a.summary(), a.formatReasons())
	}
	out.Flush()
	if !e.JSON {
		e.Printf("%d of %s as expected", len(all)-wrong, words.Count(len(all), "example", "examples"))
	}
	if wrong > 0 {
		return cli.ExitRefused
	}
	return nil
}

func (r *ExampleResult) summary() string {
	switch {
	case r.Err != "":
		return r.Err
	case r.OK:
		return r.Got
	}
	return r.Got + ", expected " + r.Expect
}

// formatReasons describes which policies decided each action, for example "commit: forbidden by
// no-charges (line 3)".
func (r *ExampleResult) formatReasons() string {
	if len(r.Asked) == 0 && r.Err == "" {
		return "only an operator has this action"
	}
	var out []string
	for _, s := range r.Asked {
		by := "no policy permits it"
		if len(s.DecidedBy) > 0 {
			by = map[bool]string{true: "permitted by ", false: "forbidden by "}[s.Allow] + formatCitations(s.DecidedBy)
		}
		out = append(out, s.Action+": "+by)
		if len(s.Errors) > 0 {
			out = append(out, "cannot be evaluated: "+formatCitations(s.Errors))
		}
	}
	return strings.Join(out, "; ")
}

func formatCitations(cs []PolicyCitation) string {
	out := make([]string, len(cs))
	for i, c := range cs {
		out[i] = fmt.Sprintf("%s (line %d)", c.ID, c.Line)
		if c.Says != "" {
			out[i] += ": " + c.Says
		}
	}
	return strings.Join(out, ", ")
}
