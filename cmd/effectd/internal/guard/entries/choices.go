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

var listFlags = []string{"--errors-fail", "--allow", "--read-only"}

// lists returns the new choices, in the order of listFlags.
func (o *Options) lists() [][]string { return [][]string{o.ErrorsFail, o.Allow, o.ReadOnly} }

func (o *Options) allChoices() []string { return append(slices.Concat(o.lists()...), o.Forget...) }

// toolOf returns the tool pattern of a choice, or "" if the choice is for another server. The server is
// the entry's name or its --name, which the approval page shows, and may contain slashes.
func toolOf(choice string, e *clientconfig.Entry) string {
	choice = strings.TrimSpace(choice)
	server, tool, isQualified := strings.Cut(choice, "/")
	if !isQualified {
		return choice
	}
	for _, name := range []string{e.Name, cmp.Or(valueOf(clientconfig.NewDraft(e.Text()), "--name"), e.Name)} {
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
	return guard.Matches(toolOf(choice, e), cmp.Or(toolOf(earlier, e), earlier))
}

func (o *Options) checkChoices(f *clientconfig.File) error {
	for _, choice := range o.allChoices() {
		if !slices.ContainsFunc(f.Entries, func(e *clientconfig.Entry) bool { return toolOf(choice, e) != "" }) {
			return fmt.Errorf("%q is neither TOOL nor SERVER/TOOL for one of the file's servers, which are %s", choice, listNames(f))
		}
	}
	for _, choice := range o.Forget {
		if err := o.checkForgotten(f, choice); err != nil {
			return err
		}
	}
	return nil
}

// checkForgotten returns an error unless a value of --forget will have its full effect.
func (o *Options) checkForgotten(f *clientconfig.File, choice string) error {
	err := fmt.Errorf("--forget %s matches no earlier choice", choice)
	for _, e := range f.Entries {
		if !isSelected(e, o.Only) || toolOf(choice, e) == "" {
			continue
		}
		for _, name := range listFlags {
			for _, earlier := range listOf(clientconfig.NewDraft(e.Text()), name) {
				if forgets(choice, e, earlier) {
					err = nil
				} else if guard.Matches(toolOf(earlier, e), toolOf(choice, e)) && !o.isForgotten(e, earlier) {
					return fmt.Errorf("%s %q of %s would still cover %s; forget that pattern, and list the tools to keep", name, earlier, e.Name, choice)
				}
			}
		}
	}
	return err
}

func (o *Options) isForgotten(e *clientconfig.Entry, earlier string) bool {
	return slices.ContainsFunc(o.Forget, func(choice string) bool { return forgets(choice, e, earlier) })
}

// isAdjustment reports whether the choices concern only guarded entries. The approval page suggests such
// a command, which must not guard the servers that the user has left out.
func (o *Options) isAdjustment(f *clientconfig.File) bool {
	for _, e := range f.Entries {
		for _, choice := range slices.Concat(o.lists()...) {
			if toolOf(choice, e) != "" && !isGuarded(clientconfig.NewDraft(e.Text())) {
				return false
			}
		}
	}
	return len(o.allChoices()) > 0 && len(o.Only) == 0 && !o.TrustHints
}

func (o *Options) applyChoices(e *clientconfig.Entry, d clientconfig.Draft) {
	setFlag(d, "--data", cmp.Or(o.Data, valueOf(d, "--data")))
	setFlag(d, "--hold", cmp.Or(o.Hold, valueOf(d, "--hold")))
	for i, name := range listFlags {
		list := slices.DeleteFunc(listOf(d, name), func(earlier string) bool { return o.isForgotten(e, earlier) })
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
