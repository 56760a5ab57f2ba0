package owner

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// operationCheckCmd validates operation files, tests their expressions and lists their guarantees.
type operationCheckCmd struct {
	Files []string `arg:"" name:"file" type:"existingfile" help:"Operation files to check."`
	secretSource
}

// A CheckResult is the report for one operation file.
type CheckResult struct {
	File      string               `json:"file"`
	Operation events.OperationName `json:"operation,omitzero"`
	Version   int64                `json:"version,omitzero"`
	Good      bool                 `json:"good"`
	Promises  []guaranteeReport    `json:"promises"`
	Lacks     []guaranteeReport    `json:"lacks"`
	Payloads  int                  `json:"payloads"` // the number of sample payloads tested
	Rules     int                  `json:"rules"`    // the number of outcome rules tested
	Untried   []string             `json:"untried,omitzero"`
	Found     []finding            `json:"found"`
	// Suggestions are about a file that is correct as it is.
	Suggestions []string `json:"suggestions,omitzero"`
}

type guaranteeReport struct {
	Guarantee events.Guarantee `json:"guarantee"`
	Says      string           `json:"says"`
}

type finding struct {
	Line    int    `json:"line"`
	Column  int    `json:"column"`
	Key     string `json:"key,omitzero"`
	Says    string `json:"says"`
	Next    string `json:"next,omitzero"`
	Warning bool   `json:"warning,omitzero"` // a warning does not fail the check
	// Name is set for an error that `because` can lift.
	Name operation.Hazard `json:"name,omitzero"`
}

// GuaranteeDescriptions maps each guarantee to two descriptions: one for operations that provide
// the guarantee, and one for operations that do not.
var GuaranteeDescriptions = map[events.Guarantee][2]string{
	events.GuaranteeFiniteCost: {"the maximum cost is known before the effect is sent", "the cost is not declared; set \"cost\", or " +
		"use \"cost: {}\" if the effect is free"},
	events.GuaranteeQuery: {"the service can be queried for an effect's outcome", "an unknown outcome must be resolved " +
		"manually; to let effectd query the service, declare \"reconcile.query\""},
	events.GuaranteeConclusiveAbsence: {"if a query does not find an effect, the effect did not happen", "an effect may have happened even if a query " +
		"does not find it"},
	events.GuaranteeCompletion: {"a response can prove that the effect completed", "a response can prove that the request " +
		"was accepted, but not that the effect completed"},
	events.GuaranteeIdempotency: {"the service uses the effect's idempotency key", "the contract does not declare that the " +
		"service detects duplicates by idempotency key"},
	events.GuaranteeKeyEnforced: {"the service processes each idempotency key at most once within a declared period", "the contract does not declare that the " +
		"service processes each idempotency key at most once; see the \"idempotency\" section"},
	events.GuaranteeResubmitSameKey: {"an operator can resend the request with the same key", "an unknown effect is never resent"},
	events.GuaranteePrecondition: {"a request can include the expected state of the resource", "a request cannot include the expected state " +
		"of the resource"},
	events.GuaranteePreconditionRequired: {"every request must include a precondition", "a request does not need a precondition"},
	events.GuaranteeConditionalWrite: {"the change is applied only if the precondition is still true", "the change is applied even if the resource " +
		"has changed in the meantime"},
	events.GuaranteePreview: {"approvers see a preview from the service", "approvers see only the request"},
	events.GuaranteeAudit:   {"the log records the required audit fields for every successful effect", "no audit fields are required for a successful effect"},
	events.GuaranteeCleanup: {"a successful outcome proves that the required cleanup is complete", "a successful outcome does not prove that " +
		"any cleanup was done"},
	events.GuaranteeSentByNode: {"the node makes the call itself", "the producer or a guard makes the call, and reports its outcome"},
}

// Run implements the command. It checks every file, and the exit code is 1 if any file is invalid.
func (c *operationCheckCmd) Run(e *cli.Env) error {
	bad, keyWarnings, deadlineWarnings := false, c.checkBusinessKeys(e), c.checkDeadlines(e)
	for i, file := range c.Files {
		source, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		k := checkOperationFile(file, source, c.newLookupFunc(file))
		for _, d := range slices.Concat(keyWarnings[file], deadlineWarnings[file], c.checkReferences(file, source)) {
			k.Found = append(k.Found, finding{d.Line, d.Column, d.Key, d.Says, d.Next, d.Warning, d.Hazard})
			k.Good = k.Good && d.Warning
		}
		bad = bad || !k.Good
		if e.JSON {
			e.PrintJSON(k)
			continue
		}
		e.PrintPage(func(p *cli.Page) {
			if i > 0 {
				p.Line("")
			}
			k.show(p)
		})
	}
	if bad {
		return cli.ExitRefused
	}
	return nil
}

// checkDeadlines compares the files with the settings of their ledger, if there is one.
func (c *operationCheckCmd) checkDeadlines(e *cli.Env) map[string][]operation.Doubt {
	data := c.Data
	if dir, err := filepath.Abs(filepath.Dir(c.Files[0])); err == nil && filepath.Base(dir) == "operations" {
		data = cmp.Or(data, filepath.Dir(dir))
	}
	h, err := home.Open(cmp.Or(data, cli.DefaultDataDir), "")
	if err != nil {
		return nil
	}
	return datadir.DeadlineWarnings(e.Ctx, h, proposeFiles(c.Files))
}

// proposeFiles compiles operation files as new versions, and skips those that are unreadable or invalid.
func proposeFiles(files []string) (contracts []*operation.Contract) {
	for _, file := range files {
		if source, err := os.ReadFile(file); err == nil {
			if contract, err := operation.Propose(file, source); err == nil {
				contracts = append(contracts, contract)
			}
		}
	}
	return contracts
}

// checkReferences compares a file's conditions with the operations that they name. It looks for
// those on the command line, beside the file, and in the data directory.
func (c *operationCheckCmd) checkReferences(file string, source []byte) []operation.Doubt {
	contract, err := operation.Propose(file, source)
	if err != nil || !contract.HasConditions() {
		return nil
	}
	dir := filepath.Join(cmp.Or(c.Data, cli.DefaultDataDir), "operations")
	if parent, err := filepath.Abs(filepath.Dir(file)); err == nil && c.Data == "" && filepath.Base(parent) == "operations" {
		dir = parent
	}
	// These cannot fail, because the patterns are valid.
	installed, _ := filepath.Glob(filepath.Join(dir, "*.y*ml"))
	neighbors, _ := filepath.Glob(filepath.Join(filepath.Dir(file), "*.y*ml"))
	others := proposeFiles(slices.Concat(c.Files, neighbors, installed))
	return operation.ExamineReferences(contract, others, len(installed) > 0)
}

// checkOperationFile validates one operation file, including any certificates and keys in the
// secrets that the file references.
func checkOperationFile(file string, source []byte, secret func(name string) (string, bool)) CheckResult {
	out := CheckResult{File: file, Good: true, Promises: []guaranteeReport{}, Lacks: []guaranteeReport{}, Found: []finding{}}
	c, err := operation.Propose(file, source)
	if faults, ok := errors.AsType[operation.Faults](err); ok {
		out.Good = false
		for _, f := range faults {
			out.Found = append(out.Found, finding{Line: f.Line, Column: f.Column, Key: f.Key, Says: f.Message, Next: "for a description of every key, see " +
				"docs/reference/operation-files.md"})
		}
		return out
	}
	out.Operation, out.Version = c.Name, c.Version
	if c.CouldKeepTrying() {
		out.Suggestions = append(out.Suggestions, `add "keep_trying: true", which requires "expires", so that the node retries temporary failures that provably had no effect`)
	}
	absence, hasAbsenceRule := findAbsenceRule(c)
	if hasAbsenceRule && absence.Retry && !c.Reconcile.Auto {
		out.Suggestions = append(out.Suggestions, `add "auto: true" to "reconcile", so that a lost request does not wait for an operator's query`)
	}
	supports := c.Supports()
	lacksWindow := supports[string(events.GuaranteeConclusiveAbsence)] && c.Reconcile.SettlingWindow == 0
	if lacksWindow {
		supports[string(events.GuaranteeConclusiveAbsence)] = false
	}
	for _, g := range events.Guarantees() {
		if supports[string(g)] {
			out.Promises = append(out.Promises, guaranteeReport{g, GuaranteeDescriptions[g][0]})
		} else {
			says := GuaranteeDescriptions[g][1]
			if g == events.GuaranteeConclusiveAbsence && hasAbsenceRule {
				says = `not needed, because the query's rule for no_effect counts after the "settling_window"`
			}
			if c.ReadOnly && (g == events.GuaranteeQuery || g == events.GuaranteeConclusiveAbsence) {
				says = "not needed, because a read never has an unknown outcome"
			}
			out.Lacks = append(out.Lacks, guaranteeReport{g, says})
		}
	}
	x := operation.Examine(c)
	out.Payloads, out.Rules, out.Untried = x.Payloads, x.Rules, x.Untried
	for _, d := range x.Doubts {
		out.Good = out.Good && d.Warning
		out.Found = append(out.Found, finding{d.Line, d.Column, d.Key, d.Says, d.Next, d.Warning, d.Hazard})
	}
	for _, f := range c.CheckSecrets(secret) {
		out.Good = false
		out.Found = append(out.Found, finding{Line: f.Line, Column: f.Column, Key: f.Key, Says: f.Message})
	}
	return out
}

// findAbsenceRule returns the first rule by which a query records `no_effect` after a positive settling window,
// without the service's record of the action.
func findAbsenceRule(c *operation.Contract) (operation.RuleTerms, bool) {
	if c.Kind == operation.KindCaller || c.MCP != nil && c.MCP.Command != nil { // the action may still be running
		return operation.RuleTerms{}, false
	}
	for _, rule := range c.QueryRules() {
		if rule.Outcome == events.OutcomeNoEffect && !rule.HasProviderRef && c.Reconcile.SettlingWindow > 0 {
			return rule, true
		}
	}
	return operation.RuleTerms{}, false
}

// show prints the guarantees that the operation does and does not provide, followed by each problem
// that was found and its location in the file.
func (r *CheckResult) show(p *cli.Page) {
	if r.Operation != "" {
		p.Line(string(r.Operation) + " v" + words.Number(r.Version) + ", " + r.File)
		for _, part := range []struct {
			title string
			all   []guaranteeReport
		}{{"Guarantees", r.Promises}, {"Not guaranteed", r.Lacks}} {
			if len(part.all) > 0 {
				p.Line("")
				p.Line(part.title)
			}
			for _, x := range part.all {
				p.Row("  "+string(x.Guarantee), x.Says)
			}
		}
		p.Line("")
		p.Line("Tested with " + words.Count(r.Payloads, "valid payload", "valid payloads") + " and sample responses for " + words.Count(r.Rules, "rule", "rules") + ".")
		if len(r.Untried) > 0 {
			p.Line("These rules were not tested, because no matching response could be generated: " + strings.Join(r.Untried, ", ") + ".")
		}
	}
	for _, s := range r.Suggestions {
		p.Line("Suggestion: " + s + ".")
	}
	for _, f := range r.Found {
		prefix := ""
		if f.Warning {
			prefix = "warning: "
		}
		if f.Key != "" {
			prefix += f.Key + ": "
		}
		p.Line(fmt.Sprintf("%s:%d:%d: %s%s", r.File, f.Line, f.Column, prefix, f.Says))
		if f.Next != "" {
			p.Line("    " + f.Next)
		}
	}
}
