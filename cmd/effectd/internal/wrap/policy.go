package wrap

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// policyFormat takes the user, its full name, and the condition that an operation is a read. The
// reason is on the permit, so that it is not given for a call that another policy forbids.
const policyFormat = `@id("%[1]s-reads")
permit (principal == Principal::"%[2]s", action == Action::"commit", resource is Operation)
when { %[3]s };

@id("%[1]s-requests-approval")
@reason("a person reviews every write")
permit (principal == Principal::"%[2]s", action == Action::"request_approval", resource is Operation);

@id("%[1]s-writes-need-approval")
forbid (principal == Principal::"%[2]s", action == Action::"commit", resource is Operation)
unless { %[3]s };
`

// ownerFormat takes the user, its full name, a number, and the condition that an operation is one
// of the user's (invariant W9).
const ownerFormat = `@id("%[1]s-only-%[3]d")
@reason("this tool was wrapped for %[2]s")
forbid (principal, action in [Action::"commit", Action::"request_approval", Action::"preview"], resource is Operation)
when { %[4]s }
unless { principal == Principal::"%[2]s" };
`

// operationsPerPolicy keeps a policy below its size limit.
const operationsPerPolicy = 400

func quoteOperation(name string) string { return `Operation::"` + name + `"` }

// formatIsOneOf returns the condition that the resource is one of the operations.
func formatIsOneOf(operations []string) string {
	if len(operations) == 0 {
		return "false"
	}
	condition := "resource in ["
	for _, name := range operations {
		condition += "\n    " + quoteOperation(name) + ","
	}
	return strings.TrimSuffix(condition, ",") + "\n]"
}

// blockPattern matches policies between the two comments by which they can be found again. It
// captures their subject, their checksum and their text.
var blockPattern = regexp.MustCompile(`(?s)// Written by effectd wrap for ([^,\n]+), checksum (\w+)\.[^\n]*\n(.*?)// End of the policies for [^\n]*\n?`)

func isGeneratedBlock(m []string) bool {
	return checksum([]byte(strings.ReplaceAll(m[3], "\r\n", "\n"))) == m[2]
}

// updateBlock returns the policy text with a block that has the given body. If the owner has edited
// the block, it keeps the text, and also returns the part that has the owner's version. A policy
// with the given ID shows that the owner has removed only the comments.
func updateBlock(text, subject, id, body string) (updated, edited string) {
	block := fmt.Sprintf("// Written by effectd wrap for %s, checksum %s. It does not overwrite your edits.\n%s// End of the policies for %[1]s.\n",
		subject, checksum([]byte(body)), body)
	for _, m := range blockPattern.FindAllStringSubmatch(text, -1) {
		if m[1] == subject && isGeneratedBlock(m) {
			return strings.Replace(text, m[0], block, 1), ""
		} else if m[1] == subject {
			return text, m[0]
		}
	}
	if strings.Contains(text, `@id("`+id+`")`) {
		return text, removeGeneratedBlocks(text)
	}
	return text + "\n" + block, ""
}

// removeGeneratedBlocks returns the part of a policy text that the owner has written or edited.
func removeGeneratedBlocks(text string) string {
	for _, m := range blockPattern.FindAllStringSubmatch(text, -1) {
		if isGeneratedBlock(m) {
			text = strings.Replace(text, m[0], "", 1)
		}
	}
	return text
}

// reserveOperations returns the policy text with policies that forbid the user's operations to
// everybody else.
func reserveOperations(text string, user events.Principal, operations []string) (updated string, warnings []string) {
	var policies []string
	for some := range slices.Chunk(operations, operationsPerPolicy) {
		policies = append(policies, fmt.Sprintf(ownerFormat, user, events.ActorOf(home.DefaultTenant, user), len(policies)+1, formatIsOneOf(some)))
	}
	subject := "the tools of " + string(user)
	updated, own := updateBlock(text, subject, string(user)+"-only-1", strings.Join(policies, "\n"))
	missing := slices.DeleteFunc(slices.Clone(operations), func(name string) bool { return own == "" || strings.Contains(own, quoteOperation(name)) })
	if len(missing) > 0 {
		warnings = []string{fmt.Sprintf("you have edited the policies for %s, so they do not keep other producers from calling %s", subject, strings.Join(missing, ", "))}
	}
	return updated, warnings
}

// updatePolicy returns the policy text with up-to-date policies for the user. If the owner has edited
// them, it keeps the text, and fails if they still name one of the former reads (invariants W2, W3).
func updatePolicy(text string, user events.Principal, reads, formerReads []string) (updated string, warnings []string, err error) {
	body := fmt.Sprintf(policyFormat, user, events.ActorOf(home.DefaultTenant, user), formatIsOneOf(reads))
	updated, own := updateBlock(text, string(user), string(user)+"-requests-approval", body)
	if own == "" {
		return updated, nil, nil
	}
	for _, name := range formerReads {
		if !slices.Contains(reads, name) && strings.Contains(own, quoteOperation(name)) {
			return "", nil, fmt.Errorf("%s is no longer a read, but you have edited the policies for %s; remove it from them, and run effectd policy apply",
				quoteOperation(name), user)
		}
	}
	for _, name := range reads {
		if !strings.Contains(own, quoteOperation(name)) {
			warnings = append(warnings, fmt.Sprintf("you have edited the policies for %s, so %s was not added to their reads", user, quoteOperation(name)))
		}
	}
	return text, warnings, nil
}

func (p *Plan) writePolicy(h *home.Home, j *journal) (warnings []string, err error) {
	tools := map[*serverRecord][]toolRecord{}
	var all, reads, formerReads []string
	for _, known := range p.Record.Servers {
		tools[known], formerReads = known.Tools, append(formerReads, listReads(h, known.Tools)...)
	}
	for _, s := range p.wrapped() {
		tools[s.known] = s.tools
	}
	for _, list := range tools {
		reads = append(reads, listReads(h, list)...)
		for _, t := range list {
			if !isMissing(operationFile(h, t.Operation)) {
				all = append(all, t.Operation)
			}
		}
	}
	slices.Sort(all)
	slices.Sort(reads)
	text, err := home.ReadPolicy(h.PolicyFile())
	if err != nil {
		return nil, err
	}
	updated, warnings, err := updatePolicy(string(text), p.Record.User, reads, formerReads)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.PolicyFile(), err)
	}
	updated, others := reserveOperations(updated, p.Record.User, all)
	return append(warnings, others...), j.write(h.PolicyFile(), []byte(updated))
}

// listReads returns the operations of the reads whose files exist.
func listReads(h *home.Home, tools []toolRecord) (names []string) {
	for _, t := range tools {
		if _, err := os.Stat(operationFile(h, t.Operation)); err == nil && t.ReadOnly {
			names = append(names, t.Operation)
		}
	}
	return names
}
