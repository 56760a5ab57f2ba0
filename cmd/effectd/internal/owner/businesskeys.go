package owner

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/wire"
)

// checkBusinessKeys returns findings about the business keys of the files being checked, grouped by
// file. It compares each file with earlier versions of the same operation, which it looks for in
// the other files on the command line, in neighboring files and in the ledger.
func (c *operationCheckCmd) checkBusinessKeys(e *cli.Env) map[string][]operation.Doubt {
	contracts := proposeFiles(c.Files)
	if !slices.ContainsFunc(contracts, func(k *operation.Contract) bool { return k.Version > 1 }) {
		return nil
	}
	data := c.Data
	if dir, err := filepath.Abs(filepath.Dir(c.Files[0])); err == nil && filepath.Base(dir) == "operations" {
		data = cmp.Or(data, filepath.Dir(dir))
		// cannot fail, because the pattern is valid
		neighbors, _ := filepath.Glob(filepath.Join(dir, "*.y*ml"))
		contracts = append(contracts, proposeFiles(neighbors)...)
	}
	data = cmp.Or(data, cli.DefaultDataDir)
	found := checkBusinessKeys(e, data, contracts)
	refused, _ := errors.AsType[operation.Faults](datadir.CheckNewKeys(e.Ctx, data, contracts))
	for _, f := range refused {
		found[f.File] = append(found[f.File], operation.Doubt{Line: f.Line, Column: f.Column, Key: f.Key, Says: f.Message})
	}
	var retired []home.Retired
	if h, err := home.Open(data, ""); err == nil {
		retired, _ = h.Retired() // a load reports the error
	}
	dropped, _ := errors.AsType[operation.Faults](datadir.CheckDroppedKeys(e.Ctx, data, contracts, retired))
	for _, f := range dropped { // the error replaces the warning
		found[f.File] = []operation.Doubt{{Line: f.Line, Column: f.Column, Key: f.Key, Says: f.Message, Hazard: operation.UniqueDropped}}
	}
	return found
}

// checkBusinessKeys compares the business key of each contract with the keys that earlier versions
// of the same operation use, and returns the resulting warnings, grouped by file. It looks for
// earlier versions both in `contracts` and in the ledger.
func checkBusinessKeys(e *cli.Env, data string, contracts []*operation.Contract) map[string][]operation.Doubt {
	known, err := datadir.Versions(e.Ctx, data, contracts)
	if err != nil {
		e.Note("warning: %s", cli.Sanitize(err.Error()))
	}
	for _, c := range contracts {
		if !slices.ContainsFunc(known, func(v datadir.Version) bool { return v.Name == c.Name && v.Number == c.Version }) {
			known = append(known, datadir.VersionOf(c))
		}
	}
	warnings := map[string][]operation.Doubt{}
	for _, c := range contracts {
		warnings[c.File] = datadir.KeyWarnings(c, known)
	}
	return warnings
}

// printContractWarnings prints warnings that are grouped by operation file.
func printContractWarnings(e *cli.Env, contracts []*operation.Contract, warnings map[string][]operation.Doubt) {
	for _, c := range contracts {
		for _, w := range warnings[c.File] {
			e.Note("warning: %s", cli.Sanitize(fmt.Sprintf("%s:%d:%d: %s: %s; %s", c.File, w.Line, w.Column, w.Key, w.Says, w.Next)))
		}
	}
}

// describeUnique describes an operation's business key, and what happens to a duplicate.
func describeUnique(u *wire.Unique) string {
	text := "has the business key " + u.Key
	if u.WithinMS > 0 {
		text += ", held for " + words.Duration(time.Duration(u.WithinMS)*time.Millisecond) + " after a success"
	}
	if u.Duplicate != "approval" {
		return text + "; a duplicate is refused"
	}
	return text + "; a duplicate needs approval" + words.LiftedBy(u.Approvers, u.Approvals)
}
