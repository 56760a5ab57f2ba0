package rulesync

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// A Registry returns the digest of a registered operation version, or "" if it is not registered.
type Registry func(OperationVersion) events.Digest

// NothingRegistered is the [Registry] of a ledger without operations.
func NothingRegistered(OperationVersion) events.Digest { return "" }

// OperationVersion identifies a specific version of an operation.
type OperationVersion struct {
	Name   events.OperationName
	Number int64
}

// LoadContracts compiles all operation files and reports every error that it finds. An already
// registered contract is accepted even if it fails the checks that apply to new contracts.
func LoadContracts(h *home.Home, registered Registry) ([]*operation.Contract, error) {
	files, _, err := h.OperationFiles()
	if err != nil {
		return nil, err
	}
	return loadContractFiles(files, registered)
}

func loadContractFiles(files []string, registered Registry) ([]*operation.Contract, error) {
	contracts, errs := make([]*operation.Contract, len(files)), make([]error, len(files))
	var reading errgroup.Group
	reading.SetLimit(runtime.GOMAXPROCS(0))
	for i, file := range files {
		reading.Go(func() error {
			contracts[i], errs[i] = loadContract(file, registered)
			return nil
		})
	}
	_ = reading.Wait()
	return slices.DeleteFunc(contracts, func(c *operation.Contract) bool { return c == nil }), errors.Join(errs...)
}

// loadContract compiles an operation file as a new contract. If that fails, it tries to match the
// file to a contract that is already registered.
//
// The file still matches if an editor has changed its line endings since it was registered. This
// needs special handling because a line ending can be part of a YAML value.
func loadContract(file string, registered Registry) (*operation.Contract, error) {
	text, err := home.ReadText(file)
	if err != nil {
		return nil, err
	}
	c, err := operation.Propose(file, text)
	if err == nil {
		if known := registered(OperationVersion{c.Name, c.Version}); known == "" || known == c.Digest {
			return c, nil
		}
	}
	saved := events.SavedAnew(text)
	for _, variant := range [][]byte{text, saved, bytes.TrimSpace(saved), bytes.ReplaceAll(saved, []byte("\n"), []byte("\r\n"))} {
		known, invalid := operation.Compile(file, variant)
		if invalid == nil && registered(OperationVersion{known.Name, known.Version}) == known.Digest {
			return known, nil
		}
	}
	return c, err
}

// LoadRetired reads the list of retired operation versions. It returns an error if a listed version
// is neither registered nor in `contracts`, because otherwise a typo would silently leave the
// intended version active. It omits such a version if a newer file exists, because the files may
// come from a ledger with a longer history.
func LoadRetired(h *home.Home, contracts []*operation.Contract, registered Registry) ([]home.Retired, error) {
	all, err := h.Retired()
	if err != nil {
		return nil, err
	}
	all = withoutSkipped(all, contracts, registered)
	return all, checkRetired(h, all, contracts, registered)
}

func checkRetired(h *home.Home, all []home.Retired, contracts []*operation.Contract, registered Registry) error {
	var errs []error
	for _, r := range all {
		if !isKnown(r, contracts, registered) {
			errs = append(errs, fmt.Errorf("%s: operation %s version %d is not registered, and has no file; correct or remove the entry", h.RetiredFile(), r.Operation, r.Version))
		}
	}
	return errors.Join(errs...)
}

// withoutSkipped removes the retirements of unknown versions that are below a file's version.
func withoutSkipped(all []home.Retired, contracts []*operation.Contract, registered Registry) []home.Retired {
	newest := newestByName(contracts)
	return slices.DeleteFunc(all, func(r home.Retired) bool {
		file := newest[r.Operation]
		return file != nil && 0 < r.Version && r.Version < file.Version && !isKnown(r, contracts, registered)
	})
}

func isKnown(r home.Retired, contracts []*operation.Contract, registered Registry) bool {
	if r.Version > 0 && registered(OperationVersion{r.Operation, r.Version}) != "" {
		return true
	}
	return slices.ContainsFunc(contracts, func(c *operation.Contract) bool { return c.Name == r.Operation && c.Version == r.Version })
}

// CheckVersions returns an error if two contracts have the same name and version but different
// digests. It compares each contract with the registered contracts and with those in the other
// files.
func CheckVersions(contracts []*operation.Contract, registered Registry) error {
	proposed := map[OperationVersion]*operation.Contract{}
	var errs []error
	for _, c := range contracts {
		v := OperationVersion{c.Name, c.Version}
		if known := registered(v); known != "" && known != c.Digest {
			errs = append(errs, fmt.Errorf("%s: operation %s version %d is already registered with a different contract; increase the "+
				"version in this file", c.File, c.Name, c.Version))
		} else if other, twice := proposed[v]; twice && other.Digest != c.Digest {
			errs = append(errs, fmt.Errorf("%s: operation %s version %d is also defined with a different contract in %s", c.File, c.Name, c.Version, other.File))
		}
		proposed[v] = c
	}
	return errors.Join(errs...)
}
