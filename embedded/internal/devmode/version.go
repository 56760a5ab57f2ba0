package devmode

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// raiseVersions renumbers the newest file of each caller's operation if it differs from the version in
// force. That includes an undone edit, which would otherwise match an older version and be ignored.
func (a *Assistant) raiseVersions(contracts []*operation.Contract) error {
	state := a.State()
	var errs []error
	for _, c := range contracts {
		if !isNewestOfCaller(contracts, c) || !needsNewVersion(state, c) {
			continue
		}
		if err := editFile(c.File, func(saved []byte) ([]byte, error) { return renumber(state, c, saved) }); err != nil {
			errs = append(errs, fmt.Errorf("%s: cannot raise the version: %w", c.File, err))
		}
	}
	return errors.Join(errs...)
}

func isNewestOfCaller(contracts []*operation.Contract, c *operation.Contract) bool {
	isRival := func(o *operation.Contract) bool { return o != c && o.Name == c.Name && o.Version >= c.Version }
	return c.Kind == operation.KindCaller && !slices.ContainsFunc(contracts, isRival)
}

func needsNewVersion(state *aggregate.State, c *operation.Contract) bool {
	if same := state.Operation(c.Name, c.Version); same != nil && same.Contract.Digest != c.Digest {
		return true
	}
	inForce := state.Operation(c.Name, 0)
	return inForce != nil && inForce.Contract.Version > c.Version
}

// highestVersion includes retired versions, and returns 0 for an unknown name.
func highestVersion(state *aggregate.State, name events.OperationName) (highest int64) {
	for _, o := range state.Operations() {
		if o.Contract.Name == name {
			highest = max(highest, o.Contract.Version)
		}
	}
	return highest
}

// editFile replaces a file's text, and keeps its mode and any link to it.
func editFile(name string, edit func(saved []byte) ([]byte, error)) error {
	file, err := filepath.EvalSymlinks(name)
	if err != nil {
		return err
	}
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	saved, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	text, err := edit(saved)
	if err != nil || bytes.Equal(text, saved) {
		return err
	}
	return atomicfile.Write(file, text, info.Mode().Perm())
}

func renumber(state *aggregate.State, c *operation.Contract, saved []byte) ([]byte, error) {
	version := highestVersion(state, c.Name) + 1
	// An editor that has not noticed the last raise saves the same contract under its old number.
	if inForce := state.Operation(c.Name, 0); inForce != nil {
		if _, digest := withVersion(saved, c.Version, inForce.Contract.Version); digest == inForce.Contract.Digest {
			version = inForce.Contract.Version
		}
	}
	text, _ := withVersion(saved, c.Version, version)
	if text == nil {
		return nil, fmt.Errorf("write \"version: %d\" in the file", version)
	}
	return text, nil
}

var digits = regexp.MustCompile(`[0-9]+`)

// withVersion returns the file with another version, and its digest, or else nil. The compiler decides
// which number is the version, so any layout works, and all other bytes are kept (invariant V3).
func withVersion(saved []byte, from, to int64) ([]byte, events.Digest) {
	for _, at := range digits.FindAllIndex(saved, -1) {
		if string(saved[at[0]:at[1]]) != strconv.FormatInt(from, 10) {
			continue
		}
		text := slices.Concat(saved[:at[0]], []byte(strconv.FormatInt(to, 10)), saved[at[1]:])
		if c, err := operation.Propose("", events.WithoutMark(text)); err == nil && c.Version == to {
			return text, c.Digest
		}
	}
	return nil, ""
}
