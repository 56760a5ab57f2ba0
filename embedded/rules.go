package embedded

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
)

// ErrOutdated is returned when a changed configuration file is based on an older revision than the
// one in the log. The file is not loaded, because loading it would undo a later change.
var ErrOutdated = rulesync.ErrOutdated

// OperationVersion identifies a specific version of an operation.
type OperationVersion struct {
	Name   events.OperationName
	Number int64
}

func newRulesRegistry(registered func(OperationVersion) events.Digest) rulesync.Registry {
	return func(name events.OperationName, version int64) events.Digest {
		return registered(OperationVersion{name, version})
	}
}

// LoadContracts compiles all operation files and reports every error that it finds.
func LoadContracts(h *home.Home) ([]*operation.Contract, error) {
	return LoadKnownContracts(h, func(OperationVersion) events.Digest { return "" })
}

// LoadKnownContracts is like [LoadContracts], but accepts an already registered contract even if it
// fails the checks that apply to new contracts. The `registered` callback returns the digest of a
// version, or "" if the version is not registered.
func LoadKnownContracts(h *home.Home, registered func(OperationVersion) events.Digest) ([]*operation.Contract, error) {
	return rulesync.LoadContracts(h, newRulesRegistry(registered))
}

// LoadRetired reads the list of retired operation versions. It returns an error if a listed version
// is neither registered (see [LoadKnownContracts]) nor present in `contracts`, because a misspelled
// name would otherwise leave the intended version active.
func LoadRetired(h *home.Home, contracts []*operation.Contract, registered func(OperationVersion) events.Digest) ([]home.Retired, error) {
	return rulesync.LoadRetired(h, contracts, newRulesRegistry(registered))
}

// SameVersions checks that each operation version has only one definition. It returns an error if a
// contract's digest differs from that of another contract with the same version, whether that
// contract is in another file or is already registered (see [LoadKnownContracts]).
func SameVersions(contracts []*operation.Contract, registered func(OperationVersion) events.Digest) error {
	return rulesync.CheckVersions(contracts, newRulesRegistry(registered))
}

// VersionWarnings describes the operation files that are older than the version in force, and the
// new ones that drop a cost, a business key or the protection of the payload.
func VersionWarnings(h *home.Home, contracts []*operation.Contract, registered []*aggregate.Operation) []string {
	retired, _ := h.Retired() // LoadRetired reports the error
	found := rulesync.CompareVersions(contracts, retired, registered)
	return append(found.Older, found.Weaker...)
}

// UnappliedOperations describes the operations whose version in force is newer than their files, or that
// have no file. Loading the files does not change that.
func UnappliedOperations(h *home.Home, contracts []*operation.Contract, registered []*aggregate.Operation) []string {
	retired, _ := h.Retired() // LoadRetired reports the error
	return rulesync.CompareVersions(contracts, retired, registered).Unapplied()
}

// ReadPolicy parses a policy file and validates it against the contracts in the configuration
// directory. It does not require a running node or access to the log.
func ReadPolicy(h *home.Home, file string) (*policy.Policy, []*operation.Contract, error) {
	contracts, err := LoadContracts(h)
	if err != nil {
		return nil, nil, err
	}
	p, err := ReadPolicyFor(contracts, file)
	if err != nil {
		return nil, nil, err
	}
	return p, contracts, nil
}

// ReadPolicyFor parses a policy file and validates it against contracts.
func ReadPolicyFor(contracts []*operation.Contract, file string) (*policy.Policy, error) {
	return rulesync.ReadPolicy(contracts, file)
}
