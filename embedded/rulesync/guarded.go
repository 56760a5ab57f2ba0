package rulesync

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// checkGuardPolicy applies [checkHiddenArguments], unless the log already has the policy and the guard's files.
func (s *Syncer) checkGuardPolicy(text []byte, files []*operation.Contract) error {
	state := s.cfg.Ledger.State()
	inForce, _, _ := state.Policy()
	files = slices.DeleteFunc(slices.Clone(files), func(c *operation.Contract) bool { return !c.Guarded || state.Operation(c.Name, c.Version) != nil })
	if len(files) == 0 && bytes.Equal(events.SavedAnew(text), events.SavedAnew([]byte(inForce))) {
		return nil
	}
	for _, o := range state.Operations() {
		if !o.Retired {
			files = append(files, o.Contract)
		}
	}
	return checkHiddenArguments(s.cfg.Home.PolicyFile(), files)
}

// checkHiddenArguments refuses a policy that reads the arguments of a guarded call if the newest version
// hides them. Its condition would never match, although an earlier version makes the name valid.
func checkHiddenArguments(file string, contracts []*operation.Contract) error {
	text, _ := home.ReadPolicy(file)
	p, err := policy.Parse(text, nil)
	if err != nil {
		return nil //nolint:nilerr // loadPolicy reports it
	}
	newest := newestByName(contracts)
	for _, name := range slices.Sorted(maps.Keys(newest)) {
		c := newest[name]
		if !c.Guarded || slices.Contains(c.Exposes, "arguments") {
			continue
		}
		if line := p.LineThatReads(name, "arguments"); line > 0 {
			return fmt.Errorf("%s:%d: this policy reads \"arguments\", which the operation %s hides, so it would not apply; test context.payload.tool instead, "+
				"or name another operation in its scope; or set \"version: %d\" in operations/%[3]s.yaml, and add arguments to \"exposes\", "+
				"which keeps them in the log for good, including passwords", file, line, name, c.Version+1)
		}
	}
	return nil
}
