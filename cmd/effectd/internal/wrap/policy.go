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

// policyFormat takes the user, its full name, and the condition that an operation is a read.
const policyFormat = `@id("%[1]s-reads")
permit (principal == Principal::"%[2]s", action == Action::"commit", resource is Operation)
when { %[3]s };

@id("%[1]s-requests-approval")
permit (principal == Principal::"%[2]s", action == Action::"request_approval", resource is Operation);

@id("%[1]s-writes-need-approval")
@reason("a person reviews every write")
forbid (principal == Principal::"%[2]s", action == Action::"commit", resource is Operation)
unless { %[3]s };
`

func quoteOperation(name string) string { return `Operation::"` + name + `"` }

// formatPolicies returns a user's policies, between two comments by which they can be found again.
func formatPolicies(user events.Principal, reads []string) string {
	isRead := "false"
	if len(reads) > 0 {
		isRead = "resource in ["
		for _, name := range reads {
			isRead += "\n    " + quoteOperation(name) + ","
		}
		isRead = strings.TrimSuffix(isRead, ",") + "\n]"
	}
	body := fmt.Sprintf(policyFormat, user, events.ActorOf(home.DefaultTenant, user), isRead)
	return fmt.Sprintf("// Written by effectd wrap for %s, checksum %s. It does not overwrite your edits.\n%s// End of the policies for %[1]s.\n",
		user, checksum([]byte(body)), body)
}

// updatePolicy returns the policy text with up-to-date policies for the user. If the owner has edited
// them, it keeps the text, and fails if they still name one of the former reads (invariants W2, W3).
func updatePolicy(text string, user events.Principal, reads, formerReads []string) (updated string, warnings []string, err error) {
	pattern := regexp.MustCompile(fmt.Sprintf(`(?s)// Written by effectd wrap for %s, checksum (\w+)\.[^\n]*\n(.*?)// End of the policies for %[1]s\.\r?\n?`, user))
	own := text
	switch m := pattern.FindStringSubmatch(text); {
	case m != nil && checksum([]byte(strings.ReplaceAll(m[2], "\r\n", "\n"))) == m[1]:
		return strings.Replace(text, m[0], formatPolicies(user, reads), 1), nil, nil
	case m != nil:
		own = m[2]
	case !strings.Contains(text, fmt.Sprintf(`@id("%s-requests-approval")`, user)):
		return text + "\n" + formatPolicies(user, reads), nil, nil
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
	var reads, formerReads []string
	for _, known := range p.Record.Servers {
		tools[known], formerReads = known.Tools, append(formerReads, listReads(h, known.Tools)...)
	}
	for _, s := range p.wrapped() {
		tools[s.known] = s.tools
	}
	for _, list := range tools {
		reads = append(reads, listReads(h, list)...)
	}
	slices.Sort(reads)
	text, err := home.ReadPolicy(h.PolicyFile())
	if err != nil {
		return nil, err
	}
	updated, warnings, err := updatePolicy(string(text), p.Record.User, reads, formerReads)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.PolicyFile(), err)
	}
	return warnings, j.write(h.PolicyFile(), []byte(updated))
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
