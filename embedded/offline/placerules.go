package offline

import (
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
)

// The values of [PlaceOptions.Rules].
const (
	RulesFromLog   = "log"
	RulesFromFiles = "files"
)

// ErrRulesDiffer is returned by [ConfirmPlace] if a configuration file may be newer than the
// recovered log, and [PlaceOptions.Rules] does not specify which of the two holds.
var ErrRulesDiffer = errors.New("the configuration files differ from the recovered log, and may be newer or older")

// A RuleDifference describes a configuration file that differs from a recovered log.
type RuleDifference struct {
	File string `json:"file"`
	// Change lists the lines that loading the file would remove (-) and add (+).
	Change string `json:"change"`
	// Outdated is true if the file matches an earlier revision in the log. It is never loaded.
	Outdated bool `json:"outdated"`
	// ByRevision is true if the revision in effectd.yaml decides, and not [PlaceOptions.Rules]. The
	// file is then outdated unless that revision is higher than the last one that was applied.
	ByRevision bool `json:"by_revision,omitzero"`
}

// reviewRules compares the configuration files with a recovered log. Unless o.Show is set, it also
// records which of them are loaded at the next start.
func reviewRules(o PlaceOptions, end *aggregate.State) (all []RuleDifference, err error) {
	h, err := openLoadedConfig(o)
	if err != nil {
		return nil, err
	}
	if o.EachEntry == nil {
		o.EachEntry = func(func(*events.Stored)) error { return nil }
	}
	review, err := rulesync.ReviewFiles(h, end, o.EachEntry)
	if err != nil {
		return nil, err
	}
	var undecided []string
	for _, d := range review.Differences {
		all = append(all, RuleDifference{File: d.File, Change: d.Change, Outdated: d.Outdated, ByRevision: d.ByRevision})
		if !d.Outdated && !d.ByRevision {
			undecided = append(undecided, d.File+":\n"+d.Change)
		}
	}
	switch {
	case o.Show:
		return all, nil
	case len(undecided) > 0 && o.Rules != RulesFromLog && o.Rules != RulesFromFiles:
		return nil, fmt.Errorf("%w. Loading them would remove (-) and add (+) these lines:\n%s", ErrRulesDiffer, strings.Join(undecided, "\n"))
	}
	return all, review.Resolve(o.Rules == RulesFromFiles)
}

// openLoadedConfig opens the data directory with o.Config, or else with the configuration directory
// that was last loaded, if that still exists.
func openLoadedConfig(o PlaceOptions) (*home.Home, error) {
	h, err := home.Open(o.Data, o.Config)
	if err != nil || o.Config != "" {
		return h, err
	}
	return home.Open(o.Data, h.LoadedConfigDir())
}
