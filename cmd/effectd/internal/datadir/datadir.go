// Package datadir reads the files in a data directory, and compares them with the log and with the
// running node. It never modifies the directory.
package datadir

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// Contracts compiles the operation files in the same way as a node. A version that is already
// registered remains valid, even if it would be rejected as a new version.
//
// If a file is rejected and the archive could not be read to check whether that version is
// registered, the error also matches [eventlog.ErrArchive].
func Contracts(ctx context.Context, h *home.Home) ([]*operation.Contract, error) {
	var (
		once    sync.Once // needed because the files are compiled concurrently
		known   map[rulesync.OperationVersion]events.Digest
		readErr error
	)
	contracts, err := rulesync.LoadContracts(h, func(v rulesync.OperationVersion) events.Digest {
		once.Do(func() { known, readErr = readRegisteredVersions(ctx, h) })
		return known[v]
	})
	if err != nil && errors.Is(readErr, eventlog.ErrArchive) {
		err = errors.Join(err, fmt.Errorf("an operation version failed validation, and the log could not be read to check "+
			"whether that version is already registered: %w", readErr))
	}
	return contracts, err
}

// CheckNewVersions examines the contracts that are not registered yet, as a reload does. It returns
// an error for a refused file, an expression that can never be evaluated and a version with two
// definitions, and warnings for the other findings. It also returns those versions.
func CheckNewVersions(ctx context.Context, h *home.Home, contracts []*operation.Contract) (added []*operation.Contract, warnings []string, err error) {
	known, _ := readRegisteredVersions(ctx, h) // if the log cannot be read, every version is examined
	errs := []error{rulesync.CheckVersions(contracts, func(v rulesync.OperationVersion) events.Digest { return known[v] })}
	warnings, err = CheckRefusals(ctx, h, contracts)
	errs = append(errs, err)
	for _, c := range contracts {
		if known[rulesync.OperationVersion{Name: c.Name, Number: c.Version}] != "" {
			continue
		}
		added = append(added, c)
		if faults := c.Unevaluable(); len(faults) > 0 {
			errs = append(errs, faults)
		}
		for _, f := range c.Findings() {
			warnings = append(warnings, f.String())
		}
	}
	return added, warnings, errors.Join(errs...)
}

// readRegisteredVersions asks the running node for the registered versions. If that fails, it reads
// them from the log.
func readRegisteredVersions(ctx context.Context, h *home.Home) (map[rulesync.OperationVersion]events.Digest, error) {
	if listed, err := listOperations(ctx, connect.Target{Data: h.Dir()}); err == nil {
		found := map[rulesync.OperationVersion]events.Digest{}
		for _, o := range listed {
			found[rulesync.OperationVersion{Name: o.Name, Number: o.Version}] = o.Digest
		}
		return found, nil
	}
	log, closeLog, err := connect.Target{Data: h.Dir()}.OpenLog(ctx)
	if err != nil {
		return nil, err
	}
	defer closeLog()
	return RegisteredIn(ctx, log)
}

// RegisteredIn returns the digest of each operation version that is registered in the log. If
// reading the log fails, it returns the versions that it has read so far along with the error.
func RegisteredIn(ctx context.Context, log eventlog.Log) (map[rulesync.OperationVersion]events.Digest, error) {
	found := map[rulesync.OperationVersion]events.Digest{}
	return found, logsource.ReadAll(ctx, log, func(s events.Stored) error {
		for _, ev := range s.Events {
			if r, ok := ev.Data.(events.OperationRegistered); ok {
				found[rulesync.OperationVersion{Name: ev.Operation, Number: r.Version}] = r.Digest
			}
		}
		return nil
	})
}

// Warnings returns the contracts' warnings, each with its file name and line number.
func Warnings(contracts []*operation.Contract) (warnings []string) {
	for _, c := range contracts {
		for _, w := range c.Warnings() {
			warnings = append(warnings, w.String())
		}
	}
	return warnings
}

// FixLegacy is the hint to print along with the errors that [LegacyErrors] returns.
const FixLegacy = "the registered version continues to work; fix the error in a new version of the operation"

// LegacyErrors validates contracts that are already registered as if they were new versions, and
// returns the errors for which they would be rejected.
func LegacyErrors(contracts []*operation.Contract) (messages []string) {
	for _, c := range contracts {
		if _, err := operation.Propose(c.File, []byte(c.Text)); err != nil && c.Wrapped == nil { // a wrapped version does not go on working
			messages = append(messages, strings.ReplaceAll(err.Error(), "\n", "; "))
		}
	}
	return messages
}

// OutdatedFiles returns a message for each configuration file that is based on an older revision
// than the one in the log.
func OutdatedFiles(h *home.Home, s *wire.Status) (older []string) {
	b, err := h.Basis()
	if err != nil {
		return []string{err.Error()}
	}
	if loaded := b.Users.Number; 0 < loaded && loaded < s.UsersRevision {
		older = append(older, DescribeOutdated(h.UsersFile(), loaded, s.UsersRevision))
	}
	if loaded := b.Policy.Number; 0 < loaded && loaded < s.PolicyRevision {
		older = append(older, DescribeOutdated(h.PolicyFile(), loaded, s.PolicyRevision))
	}
	return older
}

// DescribeOutdated returns a message explaining that a file has been superseded by a newer revision
// in the log.
func DescribeOutdated(file string, loaded, logged int64) string {
	return fmt.Sprintf("%s is based on revision %d, but the log contains the newer revision %d, which remains in effect", file, loaded, logged)
}

// DescribePending returns a message that lists the settings that have changed but will not take
// effect until the node restarts.
func DescribePending(h *home.Home, node nodefile.Info) string {
	return strings.Join(node.Later, ", ") + " changed in " + h.ConfigFile() + " and will take effect when the node restarts"
}

// OpenProjection opens a copy of a data directory's projection. It can be called while a node is
// running in that directory.
func OpenProjection(data string) (*projector.Stored, error) {
	h, err := home.Open(data, "")
	if err != nil {
		return nil, err
	}
	s, err := projector.ReadStored(h.ProjectionDir())
	return s, SuggestRebuild(err)
}

// SuggestRebuild adds the next step to a [projector.ErrRebuild]. It returns other errors unchanged.
func SuggestRebuild(err error) error {
	if errors.Is(err, projector.ErrRebuild) {
		return clierr.Hint(err, "a node rebuilds the projection when it notices that, or you can stop the node and run effectd rebuild")
	}
	return err
}
