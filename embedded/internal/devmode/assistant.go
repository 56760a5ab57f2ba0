package devmode

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const (
	pollInterval = 200 * time.Millisecond
	// quietPeriod is how long the files must stay unchanged, because an editor saves in several steps.
	quietPeriod = 50 * time.Millisecond
)

// An Assistant looks after the files of one node. All exported fields are required.
type Assistant struct {
	Home     *home.Home
	Rules    *rulesync.Syncer
	State    func() *aggregate.State
	Now      func() events.Instant
	CanWrite func() bool
	OpenTask endpoint.Serve
	Notify   func(notice string)

	seen atomic.Pointer[map[string]stamp] // the files before the last load

	mu          sync.Mutex // held while files are written or loaded
	hasSynced   bool
	hasNarrowed bool
	hasToken    bool
	hasProblem  bool
	missing     []events.OperationName // the operations that were reported to have no file
}

// A stamp changes when its file does. It is zero for a missing file.
type stamp struct{ size, modified int64 }

func stampOf(file string) stamp {
	info, err := os.Stat(file)
	if err != nil {
		return stamp{}
	}
	return stamp{info.Size(), info.ModTime().UnixNano()}
}

func (a *Assistant) readStamps() map[string]stamp {
	h, all := a.Home, map[string]stamp{}
	files, _, _ := h.OperationFiles() // a load reports the error
	for _, file := range append(files, h.PolicyFile(), h.ConfigFile(), h.UsersFile(), h.RetiredFile()) {
		all[file] = stampOf(file)
	}
	return all
}

func (a *Assistant) notifyf(format string, args ...any) { a.Notify(fmt.Sprintf(format, args...)) }

// Run calls [Assistant.Sync] until ctx is canceled.
func (a *Assistant) Run(ctx context.Context) {
	for wait.For(ctx, pollInterval) {
		a.Sync(ctx)
	}
}

// Sync applies the changed files, and provides the token and the task. It reports each problem once.
func (a *Assistant) Sync(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.CanWrite() {
		return
	}
	if !a.hasSynced {
		a.hasSynced = true
		_ = a.load(ctx) // it has reported the error
		a.provide(ctx)
		return
	}
	if a.hasToken && stampOf(a.tokenFile()) == (stamp{}) {
		a.provide(ctx)
	}
	if !maps.Equal(a.readStamps(), *a.seen.Load()) && a.awaitQuiet(ctx) {
		_ = a.load(ctx)
	}
}

// awaitQuiet returns false if ctx is canceled first.
func (a *Assistant) awaitQuiet(ctx context.Context) bool {
	for before := a.readStamps(); wait.For(ctx, quietPeriod); {
		now := a.readStamps()
		if maps.Equal(now, before) {
			return true
		}
		before = now
	}
	return false
}

// load applies all files, or none if one is invalid, and reports the result. The caller must hold a.mu.
func (a *Assistant) load(ctx context.Context) error {
	stamps := a.readStamps()
	defer a.seen.Store(&stamps) // until then, calls wait for the load (invariant V4)
	contracts, err := a.Rules.Contracts()
	if err == nil && !a.hasNarrowed {
		contracts, err = a.narrowDrafts(contracts)
		a.hasNarrowed = err == nil
	}
	if err == nil {
		a.reportMissingFiles(contracts)
		err = a.raiseVersions(contracts)
	}
	if err == nil {
		err = a.apply(ctx)
	}
	if err != nil {
		a.notifyf("error: %v\nThe previous rules stay in force until this is fixed.", err)
	} else if a.hasProblem {
		a.Notify("The files are valid again.")
	}
	a.hasProblem = err != nil
	return err
}

// apply loads the files of the given operations, or else all files.
func (a *Assistant) apply(ctx context.Context, only ...events.OperationName) error {
	// Other calls rely on the load, so it outlives the call that began it.
	result, err := a.Rules.LoadEdits(context.WithoutCancel(ctx), only)
	for _, change := range result.Loaded {
		a.notifyf("Loaded %s.", change)
	}
	for _, warning := range result.Warnings {
		a.notifyf("warning: %s", warning)
	}
	for _, setting := range result.Later {
		a.notifyf("note: the setting %s takes effect when the node restarts", setting)
	}
	return err
}

func (a *Assistant) reportMissingFiles(contracts []*operation.Contract) {
	var missing []events.OperationName
	for _, o := range a.State().Operations() {
		name := o.Contract.Name
		hasFile := slices.ContainsFunc(contracts, func(c *operation.Contract) bool { return c.Name == name })
		if hasFile || o.Retired || slices.Contains(missing, name) {
			continue
		}
		missing = append(missing, name)
		if !slices.Contains(a.missing, name) {
			a.notifyf("note: operation %s has no file, but its rules and keys stay in force; to restore the file, run: effectd policy fetch", name)
		}
	}
	a.missing = missing
}
