package entries

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/guard"
)

var listFlags = []string{"--errors-fail", askFlag, "--allow", "--read-only"}

// lists returns the new choices, in the order of listFlags.
func (o *Options) lists() [][]string { return [][]string{o.ErrorsFail, o.Ask, o.Allow, o.ReadOnly} }

func (o *Options) allChoices() []string { return append(slices.Concat(o.lists()...), o.Forget...) }

// toolOf returns the tool pattern of a choice, or "" if the choice is for another server. The server is
// the entry's name or its --name, which the approval page shows, and may contain slashes.
func toolOf(choice string, e *clientconfig.Entry) string {
	choice = strings.TrimSpace(choice)
	server, tool, isQualified := strings.Cut(choice, "/")
	if !isQualified {
		return choice
	}
	for _, name := range []string{e.Name, cmp.Or(valueOf(e.Draft(), "--name"), e.Name)} {
		if own, ok := strings.CutPrefix(choice, name+"/"); ok {
			return own
		}
		if guard.Matches(server, name) {
			return tool
		}
	}
	return ""
}

// forgets reports whether a value of --forget covers an earlier choice of the entry.
func forgets(choice string, e *clientconfig.Entry, earlier string) bool {
	return choice == earlier || guard.Matches(toolOf(choice, e), cmp.Or(toolOf(earlier, e), earlier))
}

// asksFor reports whether an entry's --ask has exactly this value, which may name a server that does not exist.
func asksFor(e *clientconfig.Entry, value string) bool {
	return slices.Contains(listOf(e.Draft(), askFlag), value)
}

// Check returns an error if an option names something that no entry of the scope has.
func (o *Options) Check() error {
	var names []string
	for _, e := range o.Scope {
		if !slices.Contains(names, e.Name) {
			names = append(names, e.Name)
		}
	}
	for _, name := range o.Only {
		if !slices.Contains(names, name) {
			return fmt.Errorf("--only names %q, but the servers are %s", name, strings.Join(names, ", "))
		}
	}
	for _, choice := range o.Ask {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(choice), "mcp__"); ok && strings.Contains(rest, "__") {
			return fmt.Errorf("--ask %s has the client's name for a tool; write %s", choice, strings.Replace(rest, "__", "/", 1))
		}
	}
	for _, choice := range o.allChoices() {
		concerns := func(e *clientconfig.Entry) bool {
			return toolOf(choice, e) != "" || slices.Contains(o.Forget, choice) && asksFor(e, choice)
		}
		if !slices.ContainsFunc(o.Scope, concerns) {
			return fmt.Errorf("%q is neither TOOL nor SERVER/TOOL for one of the servers, which are %s", choice, strings.Join(names, ", "))
		}
	}
	for _, choice := range o.Forget {
		if err := o.checkForgotten(choice); err != nil {
			return err
		}
	}
	return nil
}

// checkForgotten returns an error unless a value of --forget will have its full effect.
func (o *Options) checkForgotten(choice string) error {
	err := fmt.Errorf("--forget %s matches no earlier choice", choice)
	for _, e := range o.Scope {
		if !isSelected(e, o.Only) || toolOf(choice, e) == "" && !asksFor(e, choice) {
			continue
		}
		if asksFor(e, choice) || asksFor(e, toolOf(choice, e)) {
			err = nil // the user wants --allow to cover it again
			continue
		}
		for _, name := range listFlags {
			for _, earlier := range listOf(e.Draft(), name) {
				if forgets(choice, e, earlier) {
					err = nil
				} else if guard.Matches(toolOf(earlier, e), toolOf(choice, e)) && !o.isForgotten(e, earlier) {
					remedy := "forget that pattern, and list the tools to keep"
					if name == "--allow" {
						remedy = "use --ask, or " + remedy
					}
					return fmt.Errorf("%s %q of %s would still cover %s; %s", name, earlier, e.Name, choice, remedy)
				}
			}
		}
	}
	return err
}

// isPermitted reports whether this run moves an earlier value of --ask to --allow or --read-only. A wider
// pattern does not, so that repeating --allow '*' keeps the exceptions.
func (o *Options) isPermitted(e *clientconfig.Entry, asked string) bool {
	isSame := func(choice string) bool { return toolOf(choice, e) == toolOf(asked, e) }
	return asked != "*" && slices.ContainsFunc(slices.Concat(o.Allow, o.ReadOnly), isSame) && !slices.ContainsFunc(o.Ask, isSame)
}

// findOverruled returns a warning for each new value of --allow that --ask covers completely.
func (o *Options) findOverruled(e *clientconfig.Entry, d clientconfig.Draft) (warnings []string) {
	for _, asked := range listOf(d, askFlag) {
		for _, choice := range o.Allow {
			if tool := toolOf(choice, e); tool != "" && guard.Matches(toolOf(asked, e), tool) {
				warnings = append(warnings, fmt.Sprintf("--ask %q takes precedence over --allow %q until you --forget it", asked, tool))
			}
		}
	}
	return warnings
}

func (o *Options) isForgotten(e *clientconfig.Entry, earlier string) bool {
	return slices.ContainsFunc(o.Forget, func(choice string) bool { return forgets(choice, e, earlier) })
}

// isAdjustment reports whether the choices concern only guarded entries. The approval page suggests such
// a command, which must not guard the servers that the user has left out.
func (o *Options) isAdjustment() bool {
	for _, e := range o.Scope {
		for _, choice := range slices.Concat(o.lists()...) {
			if toolOf(choice, e) != "" && !isGuarded(e.Draft()) && !o.namesGuardedServer(choice) {
				return false
			}
		}
	}
	return len(o.allChoices()) > 0 && len(o.Only) == 0 && !o.TrustHints
}

// namesGuardedServer reports whether a choice is SERVER/TOOL with the full name of a guarded entry.
// Another file or project may have an unguarded entry of that name.
func (o *Options) namesGuardedServer(choice string) bool {
	server, _, isQualified := strings.Cut(choice, "/")
	if !isQualified || strings.Contains(server, "*") {
		return false
	}
	return slices.ContainsFunc(o.Scope, func(e *clientconfig.Entry) bool { return toolOf(choice, e) != "" && isGuarded(e.Draft()) })
}

func (o *Options) applyChoices(e *clientconfig.Entry, d clientconfig.Draft) {
	setFlag(d, "--data", cmp.Or(o.Data, valueOf(d, "--data")))
	setFlag(d, "--hold", cmp.Or(o.Hold, valueOf(d, "--hold")))
	for i, name := range listFlags {
		list := slices.DeleteFunc(listOf(d, name), func(earlier string) bool { return o.isForgotten(e, earlier) })
		if name == askFlag {
			list = slices.DeleteFunc(list, func(asked string) bool { return o.isPermitted(e, asked) })
		}
		for _, choice := range o.lists()[i] {
			if tool := toolOf(choice, e); tool != "" && !slices.Contains(list, tool) {
				list = append(list, tool)
			}
		}
		if !slices.Equal(list, listOf(d, name)) {
			setFlag(d, name, kong.JoinEscaped(list, ','))
		}
	}
	if o.TrustHints {
		setFlag(d, trustFlag, "true")
	} else if o.DistrustHints {
		setFlag(d, trustFlag, "")
	}
}
