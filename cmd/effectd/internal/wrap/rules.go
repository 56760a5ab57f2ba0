package wrap

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// Generated text follows a comment with its checksum, which shows whether the owner has edited it.
// Both patterns capture the checksum and the text.
var (
	generatedOperation = regexp.MustCompile(`(?s)^# Written by effectd wrap as version \d+, checksum (\w+)\.[^\n]*\n(.*)`)
	generatedPolicies  = regexp.MustCompile(`(?s)// Written by effectd wrap for [^,\n]+, checksum (\w+)\.[^\n]*\n(.*?)// End of the policies for `)
)

func isUnedited(match []string) bool {
	return match != nil && checksum(events.UnixLines([]byte(match[2]))) == match[1]
}

// listRules describes the owner's rules for the records' tools.
func (r Records) listRules(s *aggregate.State, retired []home.Retired) (rules []string) {
	// A policy can name a tool's operation or target, its user or task, or one of its arguments.
	names := []string{`"tool/[^"]*\*`}
	for _, record := range r.all {
		names = append(names, `"(`+string(home.DefaultTenant)+`/)?`+regexp.QuoteMeta(string(record.User))+`(\.\d+)?"`)
		rules = append(rules, "the budget and the limits of the task "+string(record.Task))
		for _, server := range record.Servers {
			names = append(names, `"(tool/)?`+regexp.QuoteMeta(server.Key)+`_`)
			for _, tool := range server.Tools {
				rules = append(rules, listToolRules(s, tool.Operation, tool.ErrorsFail, retired)...)
			}
		}
	}
	for _, o := range s.Operations() {
		if r.hasOperation(o.Contract) {
			for _, field := range o.Contract.Exposes {
				names = append(names, `payload(\.| has "?|\[")`+regexp.QuoteMeta(field)+`\b`)
			}
		}
	}
	text, _, _ := s.Policy()
	return append(listPolicies(text, regexp.MustCompile(strings.Join(names, "|"))), rules...)
}

// listToolRules describes the owner's choices and edits in the version of an operation that was
// in force at the upgrade.
func listToolRules(s *aggregate.State, name events.OperationName, errorsFail bool, retired []home.Retired) (rules []string) {
	var c *operation.Contract
	for _, o := range s.Operations() {
		if o.Contract.Name == name && !slices.Contains(retired, home.Retired{Operation: name, Version: o.Contract.Version}) {
			c = o.Contract
		}
	}
	if c == nil {
		return []string{"the retirement of " + string(name) + ", which hid the tool"}
	}
	if c.Unique != nil {
		rules = append(rules, fmt.Sprintf("the business key %s of %s", c.Unique.Key, name))
	}
	if !isUnedited(generatedOperation.FindStringSubmatch(c.Text)) {
		rules = append(rules, "your edits of the operation "+string(name))
	}
	if c.ReadOnly && c.MCP != nil {
		rules = append(rules, fmt.Sprintf("--read-only %s, for %s", c.MCP.Tool, name))
	} else if errorsFail && c.MCP != nil {
		rules = append(rules, fmt.Sprintf("--errors-fail %s, for %s", c.MCP.Tool, name))
	}
	return rules
}

// listPolicies describes the owner's own policies that match a pattern.
func listPolicies(text string, pattern *regexp.Regexp) (rules []string) {
	for _, block := range generatedPolicies.FindAllStringSubmatch(text, -1) {
		if isUnedited(block) { // the other policies keep their line numbers
			text = strings.Replace(text, block[2], strings.Repeat("\n", strings.Count(block[2], "\n")), 1)
		}
	}
	policies, _ := cedar.NewPolicyListFromBytes("", events.WithoutMark([]byte(text))) // the ledger has parsed this text
	for _, p := range policies {
		if source := p.MarshalCedar(); pattern.Match(source) {
			rules = append(rules, fmt.Sprintf("the policy %s in line %d of policy.cedar", cmp.Or(string(p.Annotations()["id"]), "without an ID"), p.Position().Line))
		}
	}
	return rules
}
