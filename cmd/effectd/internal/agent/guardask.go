package agent

import (
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/guard"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/local"
	"github.com/effectd/effectd/events/base/hint"
)

// describeUnmatchedAsks returns the consequence and the remedy of each value of --ask that matches no recorded tool.
func (r *guardReport) describeUnmatchedAsks() (lines []string) {
	recorded := local.Node{Dir: r.Data}.RecordedTools()
	servers := map[string][]string{} // by value
	for _, s := range r.Servers {
		for _, ask := range guard.Unmatched(s.Ask, recorded) {
			if s.Guarded && (guard.IsFullName(ask) || len(recorded) > 0) {
				servers[ask] = append(servers[ask], labelOfEntry(s))
			}
		}
	}
	for _, ask := range slices.Sorted(maps.Keys(servers)) {
		consequence := "Until one does, this pattern has no effect."
		if guard.IsFullName(ask) {
			consequence = "Until one does, every write of " + strings.Join(servers[ask], ", ") + " will need your approval."
		}
		lines = append(lines, "No guarded server has listed a tool for --ask "+hint.Quote(ask)+" yet. "+consequence)
		if r.Written || !r.hasChanged() { // otherwise the file may not have the value
			lines = append(lines, "If it is misspelled, run: effectd guard "+hint.Quote(r.File)+" --forget "+hint.Quote(ask)+" --ask TOOL --write")
		} else {
			lines = append(lines, "If it is misspelled, correct it. If "+r.File+" already has it, also add --forget "+hint.Quote(ask)+".")
		}
	}
	return lines
}
