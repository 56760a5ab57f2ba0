package rulesync

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate/operation"
)

// A refusedFileError reports an operation file that compiles, but must not be registered. It does not keep a
// ledger that has rules from starting.
type refusedFileError struct{ error }

func (e refusedFileError) Unwrap() error { return e.error }

func isRefusedFile(err error) bool { return errors.As(err, new(refusedFileError)) }

// CheckRefusals returns the errors for which a log of the given format refuses the versions that it does not
// have yet (invariant S11). A refused file below its operation's newest file is skipped instead, because a
// directory may keep the files of an older ledger. CheckRefusals returns the other contracts, and a
// warning for each skipped one.
func CheckRefusals(contracts []*operation.Contract, registered Registry, logFormat int) (kept []*operation.Contract, skipped []string, err error) {
	newest := newestByName(contracts)
	var errs []error
	for _, c := range contracts {
		var faults operation.Faults
		if registered(OperationVersion{c.Name, c.Version}) == "" {
			faults = c.Refusals(logFormat)
		}
		switch {
		case len(faults) == 0:
		case c.Version < newest[c.Name].Version:
			skipped = append(skipped, fmt.Sprintf("%s is not loaded, because it is unsafe, and version %d of %s is newer; delete it, or see "+
				"its errors with effectd operation check", c.File, newest[c.Name].Version, c.Name))
			continue
		default:
			errs = append(errs, refusedFileError{faults})
		}
		kept = append(kept, c)
	}
	return kept, skipped, errors.Join(errs...)
}
