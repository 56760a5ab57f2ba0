package wrap

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/wire"
)

// CheckCarryOver tells the owner what each server keeps of the earlier ones that it resembles. It
// leaves a server as it was if that needs the owner's decision (invariants W8, W10). It has to
// follow [Plan.Inspect]. The directory is nil for a new ledger.
func (p *Plan) CheckCarryOver(h *home.Home) error {
	for _, s := range p.wrapped() {
		s.Left = p.checkSteps(s)
		if s.Left != nil {
			continue
		}
		if slices.Contains(p.Record.Servers, s.known) {
			if s.known.Settings != s.settings {
				s.warnings = append(s.warnings, "its env or headers have changed; it keeps its steps, its operations and your choices, and its waiting calls use the new values")
			}
			continue
		}
		similar := p.findSimilar(s)
		if len(similar) == 0 {
			continue
		}
		changes, err := p.listOwnersChanges(h, similar)
		if err != nil {
			return err
		}
		text := p.describeNewOperations(s, similar)
		if len(changes) > 0 {
			text += "; its business keys start afresh, and these changes of yours do not apply to it: " + strings.Join(changes, ", ")
		}
		if len(changes) == 0 || s.isDeclaredNew {
			s.warnings = append(s.warnings, text)
			continue
		}
		s.Left = fmt.Errorf("if it is imported, %s; to accept that, add --new-operations %s to this command, and then repeat your changes", text, words.ShellWord(s.Name))
		for _, o := range similar {
			if !s.isDeclaredSame && o.server.Address == s.address && slices.Contains(s.leftBehind, o.server) {
				s.Left = fmt.Errorf("%w; if it acts on the same account as %s in %s did, pass --same-as %s instead, which keeps your changes",
					s.Left, o.server.Place.Name, o.server.Place.File, words.ShellWord(s.Name+"="+o.server.Key))
			}
		}
	}
	return nil
}

// findSimilar returns the earlier servers that have the server's ID, address or place, or that it
// seems to replace.
func (p *Plan) findSimilar(s *Server) (similar []origin) {
	records := p.ledger.Records
	for _, r := range records.all {
		for _, known := range r.Servers {
			wasHere := slices.ContainsFunc(records.sightings, func(seen sighting) bool { return seen.Place == s.place && records.find(seen.ID).server == known })
			if known == s.origin.server || known.Address == s.address || wasHere || slices.Contains(s.predecessors, origin{record: r, server: known}) {
				similar = append(similar, origin{record: r, server: known})
			}
		}
	}
	return similar
}

func (p *Plan) describeNewOperations(s *Server, similar []origin) string {
	var shared, separate []string
	for _, o := range similar {
		name := fmt.Sprintf("%s_* (%s in %s)", o.server.Key, o.server.Place.Name, o.server.Place.File)
		if o.record == p.Record && o.server.Run == s.known.Run {
			shared = append(shared, name)
		} else {
			separate = append(separate, name)
		}
	}
	text := "it gets new operations, " + s.known.Key + "_*"
	if len(shared) > 0 {
		text += "; it shares the steps of " + strings.Join(shared, " and ")
	}
	if len(separate) > 0 {
		text += "; it does not share the steps of " + strings.Join(separate, " or ") + ", so a step from there counts as a new call"
	}
	if s.earlier == s.known {
		text += "; no earlier --read-only, --errors-fail or --plain applies to it"
	}
	return text
}

var commentLine = regexp.MustCompile(`(?m)^\s*//.*`)

// listOwnersChanges describes the edits and policies that apply only to the given servers.
func (p *Plan) listOwnersChanges(h *home.Home, servers []origin) (changes []string, err error) {
	text, err := home.ReadPolicy(h.PolicyFile())
	if err != nil {
		return nil, err
	}
	policies := commentLine.ReplaceAllString(removeGeneratedBlocks(string(text)), "")
	for _, o := range servers {
		// A policy can name an operation, its target, which is tool/OPERATION, the user or the task.
		names := `"(?:tool/)?` + regexp.QuoteMeta(o.server.Key) + `_[^"]*"`
		if o.record != p.Record {
			names += `|"(?:` + string(home.DefaultTenant) + `/)?` + regexp.QuoteMeta(string(o.record.User)) + `(?:\.\d+)?"`
		}
		for _, name := range regexp.MustCompile(names).FindAllString(policies, -1) {
			changes = append(changes, "the policies that name "+name)
		}
		for _, t := range o.server.Tools {
			active := slices.DeleteFunc(slices.Clone(p.ledger.Operations), func(o wire.Operation) bool { return string(o.Name) != t.Operation || o.Retired })
			text, _ := os.ReadFile(operationFile(h, t.Operation)) // a missing file counts as edited
			switch {
			case len(active) == 0:
				changes = append(changes, "the retirement of "+t.Operation)
			case !isGenerated(text):
				changes = append(changes, "the edits of "+operationFile(h, t.Operation))
			case len(active) > 1:
				changes = append(changes, "the added versions of "+t.Operation)
			}
		}
	}
	slices.Sort(changes)
	return slices.Compact(changes), nil
}
