package devmode

import (
	"fmt"
	"os"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/rulesync"
)

// narrowDrafts applies [rulesync.NarrowDraft] to the newest files, and returns the contracts as they are then.
// It raises their versions too, because the ledger of a fresh clone has no version that would cause that,
// while the production ledger has.
func (a *Assistant) narrowDrafts(contracts []*operation.Contract) ([]*operation.Contract, error) {
	for _, c := range contracts {
		if !isNewestOfCaller(contracts, c) || !strings.Contains(c.Text, rulesync.EarlierDraftComment) {
			continue
		}
		policy, err := os.ReadFile(a.Home.PolicyFile())
		if err != nil {
			return nil, err
		}
		readers := []string{string(policy)}
		for _, o := range a.State().Operations() {
			if o.Contract.Name == c.Name { // the ledger still computes an earlier version's business key
				readers = append(readers, o.Contract.Text)
			}
		}
		var hidden []string
		err = editFile(c.File, func(saved []byte) ([]byte, error) {
			var text string
			text, hidden = rulesync.NarrowDraft(c, string(saved), readers...)
			if len(hidden) == 0 {
				return []byte(text), nil
			}
			raised, _ := withVersion([]byte(text), c.Version, max(c.Version, highestVersion(a.State(), c.Name))+1)
			if raised == nil {
				return nil, fmt.Errorf(`remove %s from "exposes", and the comment above it`, strings.Join(hidden, ", "))
			}
			return raised, nil
		})
		if err != nil {
			return nil, fmt.Errorf("%s: cannot hide the arguments that no rule reads: %w", c.File, err)
		}
		if len(hidden) > 0 {
			a.notifyf("Changed %s: it no longer exposes %s, which no rule reads. The values of earlier calls stay in the log.", c.File, strings.Join(hidden, ", "))
		}
	}
	return a.Rules.Contracts()
}
