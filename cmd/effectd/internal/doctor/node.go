package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// requestTimeout is the timeout for requests to a node.
const requestTimeout = 15 * time.Second

// hasKilledNode reports whether a node that no longer runs has left its node.json behind.
func hasKilledNode(h *home.Home) bool {
	_, err := os.Stat(filepath.Join(h.Dir(), nodefile.Name))
	return err == nil && home.Unlocked(h.Dir()) == nil
}

// checkNode queries the running node. If no node is running, it checks whether a node could start.
func (doc *Doctor) checkNode(ctx context.Context, h *home.Home, contracts []*operation.Contract, wasKilled bool) []Diagnosis {
	stopped := "not running"
	if wasKilled {
		stopped += "; the previous node process was killed"
	}
	t, tenants := connect.Target{Data: doc.Data}, doc.listTenants(h)
	if len(tenants) > 0 {
		t.As = string(tenants[0].operator)
	}
	who, err := t.Identity(events.RoleOperator)
	if errors.Is(err, connect.ErrNotRunning) {
		return doc.checkStopped(ctx, h, contracts, stopped)
	}
	if err != nil {
		found := []Diagnosis{newFaultDiagnosis("node", err.Error(), "")}
		if home.Unlocked(h.Dir()) == nil { // the verdict needs no key
			found = append(found, doc.checkStopped(ctx, h, contracts, stopped)...)
		}
		return found
	}
	l, err := who.Dial()
	if errors.Is(err, connect.ErrNotRunning) {
		return doc.checkStopped(ctx, h, contracts, stopped)
	}
	if err != nil {
		return []Diagnosis{newUnresponsiveDiagnosis(err)}
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	began := doc.Now()
	s, err := l.Status(ctx)
	if err != nil && home.Unlocked(h.Dir()) == nil { // an external server outlives a killed node
		return []Diagnosis{newUnavailableDiagnosis("node", "not running in this directory, and no other node gave its status: "+err.Error(), serveCommand(h))}
	}
	if err != nil {
		return []Diagnosis{newUnresponsiveDiagnosis(err)}
	}
	answered := newOKDiagnosis("node", "replied on "+who.URL+" in "+words.Duration(doc.Now().Sub(began)))
	s = preferOwnStatus(ctx, h, s, l.Status)
	if home.Unlocked(h.Dir()) == nil {
		answered = newWarningDiagnosis("node", "not running in this directory; node "+s.Node+" "+answered.Says, serveCommand(h))
	}
	found := []Diagnosis{answered, checkClock(s.WallTime(), doc.Now()), checkTrust(&s), checkIntake(&s.Intake, s.Trusted, s.Standby), checkHeads(&s), checkFeed(&s.Feed)}
	found = append(found, checkLoadedConfig(h, &s))
	if node, err := connect.Node(h); err == nil && strings.HasSuffix(s.Node, h.Node(home.Config{})) {
		found = append(found, checkProgram(s.Program, background.Node{Home: h}.IsInBackground(node), h.Dir())...)
	}
	found = append(found, checkArchive(ctx, l)...)
	if len(s.Nodes) > 1 {
		var nodes []string
		for _, n := range s.Nodes {
			nodes = append(nodes, display.Node(n))
		}
		found = append(found, newOKDiagnosis("members", strings.Join(nodes, "; ")))
	}
	if node, err := connect.Node(h); err == nil && len(node.Later) > 0 {
		found = append(found, newWarningDiagnosis("configuration", datadir.DescribePending(h, node), "restart the node"))
	}
	found = append(found, doc.checkTenants(ctx, h, tenants, &s)...)
	list, err := l.Operations(ctx)
	if err != nil {
		return append(found, newFaultDiagnosis("versions", err.Error(), ""))
	}
	registered := map[rulesync.OperationVersion]events.Digest{}
	for _, o := range list.Items {
		registered[rulesync.OperationVersion{Name: o.Name, Number: o.Version}] = o.Digest
	}
	found = append(found, doc.checkSoftLimits(ctx, h, tenants, list.Items, s.WallTime())...)
	return append(found, append(checkHistoryGap(list.Items, s.WallTime()), checkVersions(h, contracts, registered))...)
}

// checkProgram warns if the directory's node still runs the program from before an upgrade.
func checkProgram(program string, isInBackground bool, dir string) []Diagnosis {
	if !background.IsOlder(program) {
		return nil
	}
	next := nextStep{"restart the node with this program"}
	if isInBackground {
		next = nextStep{"restart your MCP clients, which start the node when they need it, and run: ", hint.New("stop", "--data %s", dir)}
	}
	return []Diagnosis{newWarningDiagnosis("program", "the node still runs "+cmp.Or(program, "an earlier version")+", but this program is "+site.Program, next...)}
}

// maxStatusRequests makes it very unlikely that one of a few nodes is never chosen to reply.
const maxStatusRequests = 60

// preferOwnStatus returns the status as the directory's own node reports it. Any node may reply to
// a status request, so it asks again while s comes from another one. If its own node does not reply,
// it names the other node in the parts that describe that node.
func preferOwnStatus(ctx context.Context, h *home.Home, s wire.Status, ask func(context.Context) (wire.Status, error)) wire.Status {
	id := h.Node(home.Config{}) // the part of the name that does not depend on the settings
	isServing := func(n wire.NodeStatus) bool { return strings.HasSuffix(n.Node, id) && (n.Ready || n.Leader) }
	for i := 0; i < maxStatusRequests && !strings.HasSuffix(s.Node, id) && slices.ContainsFunc(s.Nodes, isServing); i++ {
		next, err := ask(ctx)
		if err != nil {
			break
		}
		s = next
	}
	if !strings.HasSuffix(s.Node, id) {
		for _, reason := range []*string{&s.Heads.Reason, &s.Intake.Reason, &s.Feed.Reason} {
			if *reason != "" {
				*reason = "node " + s.Node + " reports: " + *reason
			}
		}
	}
	return s
}

// checkHistoryGap warns about operations that will stop accepting new effects because part of the
// ledger's history is missing. The node itself reports those that have already stopped.
func checkHistoryGap(all []wire.Operation, now events.Instant) (found []Diagnosis) {
	for _, o := range all {
		if o.Until > now && !o.Retired {
			found = append(found, newWarningDiagnosis("history", string(o.Name)+" v"+words.Number(o.Version)+" accepts new effects only until "+display.Time(o.Until)+". Some earlier effects may be missing from the log, and after that time the service might perform them a second time if they are resubmitted", aggregate.HowToUnblock(o.Name)))
		}
	}
	return found
}

// checkLoadedConfig checks that the configuration files match the configuration that is recorded in
// the log.
func checkLoadedConfig(h *home.Home, s *wire.Status) Diagnosis {
	if node, err := connect.Node(h); err == nil && node.Refused != "" {
		return newFaultDiagnosis("law", "the node rejected the configuration files: "+strings.ReplaceAll(node.Refused, "\n", "; "), "fix the files, then run ", hint.New("policy apply", ""))
	}
	if older := datadir.OutdatedFiles(h, s); len(older) > 0 {
		return newWarningDiagnosis("law", strings.Join(older, "; "), "update the files from the log: ", hint.New("policy fetch", ""))
	}
	return newOKDiagnosis("law", "the configuration files match the log")
}

// checkStopped checks a data directory whose node is not serving requests. It allows for the case
// where a process still holds the directory's lock.
func (doc *Doctor) checkStopped(ctx context.Context, h *home.Home, contracts []*operation.Contract, message string) []Diagnosis {
	err := home.Unlocked(h.Dir())
	if errors.Is(err, home.ErrLocked) {
		return []Diagnosis{newWarningDiagnosis("node", "a process has locked the data directory but is not serving requests: "+err.Error(), "if the node is still starting, wait for it; "+
			"otherwise, stop the process that holds the lock")}
	}
	if err != nil {
		return []Diagnosis{newFaultDiagnosis("node", err.Error(), "")}
	}
	if r, _ := h.Restoration(); r != nil && !r.Finished { // checkConfig reports an error
		return []Diagnosis{newUnavailableDiagnosis("ledger", "a restore from the backup is unfinished",
			"fix the cause that the restore reported, and repeat the same command (serve with --bootstrap, or recover with --from)")}
	}
	if gone, d := checkMoved(h); gone {
		return []Diagnosis{d}
	}
	found := []Diagnosis{newWarningDiagnosis("node", message, serveCommand(h))}
	if cfg, _ := h.LoadConfig(); cfg.WithheldBackup() != "" { // checkConfig reports an error
		found = append(found, newWarningDiagnosis("backup", "this copied or restored ledger has no backup, because it does not write to the original's",
			"if it replaces the original, run ", hint.New("ledger confirm-place", "--take-backup"), "; "+home.TakeBackupWarning))
	}
	found = slices.Concat(found, doc.checkKeyring(ctx, h), checkStoppedProjection(h), doc.checkSavedEnds(h))
	o := embedded.Options{Data: doc.Data, Config: cmp.Or(doc.Config, h.LoadedConfigDir()), Anchor: doc.Anchor, Backup: doc.Backup}
	if !h.Elsewhere() {
		return append(found, checkStoppedLog(ctx, h, o, contracts)...)
	}
	if doc.NATS == "" {
		found[0].Says += "; to check whether it could write, pass --nats"
		return found
	}
	o.NATSURL, o.NKeyFile, o.NATS = doc.NATS, cmp.Or(doc.NKey, connect.SeedFile(h, doc.Settings)), doc.Settings
	return append(found, inspect(ctx, o, nil, nil)...)
}

// checkKeyring fails if a stopped node has a backup, but there is no sign that anything saves its keys.
// The node may have another environment than this process.
func (doc *Doctor) checkKeyring(ctx context.Context, h *home.Home) []Diagnosis {
	cfg, _ := h.LoadConfig() // checkConfig reports an error
	root, _ := home.ReadRootKeys(doc.Getenv)
	location := cmp.Or(doc.Backup, cfg.Backup)
	hasKeyring := embedded.KeyringLacks(h, "") // every keyring lacks the empty key
	if root.CheckBackup(location) == nil || cfg.WithheldBackup() != "" || hasKeyring || offline.CheckKeysAreSaved(ctx, location) == nil {
		return nil
	}
	return []Diagnosis{newFaultDiagnosis("backup", "no root key is set here, and without one the node does not start, because its backup could not be restored",
		home.BackupKeysRemedy)}
}

// checkStoppedProjection reports a damaged projection. A running node does that itself.
func checkStoppedProjection(h *home.Home) []Diagnosis {
	damage := projector.Check(h.ProjectionDir())
	if damage == nil || home.Unlocked(h.Dir()) != nil { // a node may have started meanwhile
		return nil
	}
	cause, _, _ := strings.Cut(damage.Error(), "\n")
	return []Diagnosis{newFaultDiagnosis("projection", cause, "to derive it from the log again, run: ", withNodeFlags(h, hint.New("rebuild", "")))}
}

func serveCommand(h *home.Home) hint.Command { return withNodeFlags(h, hint.New("serve", "")) }

// withNodeFlags adds the flags with which a command opens the node's directories and its log.
func withNodeFlags(h *home.Home, c hint.Command) hint.Command {
	c = c.With("--data %s", h.Dir())
	if config := h.LoadedConfigDir(); config != "" {
		c = c.With("--config %s", config)
	}
	if h.Elsewhere() {
		c = c.With("--nats URL --nkey FILE")
	}
	return c
}

// checkStoppedLog reads the whole log in an embedded store. It does not take the operation versions
// from the projection, which may be incomplete if the node was killed.
func checkStoppedLog(ctx context.Context, h *home.Home, o embedded.Options, contracts []*operation.Contract) []Diagnosis {
	var registered map[rulesync.OperationVersion]events.Digest
	log, closeLog, err := offline.OpenLog(ctx, o)
	if err == nil {
		defer closeLog()
		registered, err = datadir.RegisteredIn(ctx, log)
	}
	if errors.Is(err, eventlog.ErrUntrusted) {
		found := inspect(ctx, o, log, err)
		if errors.Is(err, events.ErrNewer) { // scripts know this check's name and exit code
			found[0].Check, found[0].Unavailable = "log", false
		}
		return found
	}
	var found []Diagnosis
	if log != nil {
		found = inspect(ctx, o, log, nil)
	}
	switch {
	case errors.Is(err, eventlog.ErrArchive) && embedded.IsArchiveForgotten(h.Dir()):
		return append(found, newWarningDiagnosis("versions", "could not compare the operation versions with the log, because part of the archive was given up", hint.New("archive status", "")))
	case errors.Is(err, eventlog.ErrArchive) && errors.Is(err, objectstore.ErrUnavailable):
		return append(found, newFaultDiagnosis("archive", err.Error(), checkObjectStore))
	case errors.Is(err, eventlog.ErrArchive):
		return append(found, diagnoseArchiveDamage(err.Error()))
	case len(contracts) == 0:
		return found
	case err != nil:
		return append(found, newWarningDiagnosis("versions", "could not compare the operation versions with the log: "+err.Error(), hint.New("verify", "")))
	}
	return append(found, checkVersions(h, contracts, registered))
}

// inspect reports why a stopped node would not write, if there is a reason.
func inspect(ctx context.Context, o embedded.Options, log eventlog.Log, damage error) []Diagnosis {
	switch v, err := offline.Inspect(ctx, o, log, damage); {
	case err != nil:
		return []Diagnosis{newFaultDiagnosis("ledger", "a node could not start: "+err.Error(), "")}
	case !v.MayWrite():
		return []Diagnosis{diagnoseVerdict(v)}
	}
	return nil
}

// diagnoseVerdict reports why a node does not write.
func diagnoseVerdict(v trust.Verdict) Diagnosis {
	d := newFaultDiagnosis("ledger", "NOT TRUSTED: "+v.Reason, cmp.Or(strings.Join(v.Choices(), "\n"), "the node will not write or send anything; see docs/operations/recovery.md"))
	if v.Cause == wire.CauseNewer {
		d.Says, d.Do = "read only: "+v.Reason, "no data has been lost, but the node will not write or send anything; "+clierr.StartNewer
	} else if v.Cause == wire.CauseOlder {
		d.Says = fmt.Sprintf("waiting: cause %s: %s", v.Cause, v.Reason)
	} else if v.Cause != "" {
		d.Says = fmt.Sprintf("NOT TRUSTED: cause %s: %s", v.Cause, v.Reason)
	}
	d.Cause, d.Remedy, d.Unavailable = v.Cause, v.Remedy, true
	return d
}

// checkPublishedVerdict reports the verdict of a running node that is not writing. Such a node may be
// unable to authorize a user, and another node may reply in its place.
func checkPublishedVerdict(h *home.Home) []Diagnosis {
	node, err := connect.Node(h)
	if err != nil || node.Cause == "" || home.Unlocked(h.Dir()) == nil {
		return nil
	}
	return []Diagnosis{diagnoseVerdict(trust.Verdict{Cause: node.Cause, Reason: node.Reason, Remedy: node.Remedy})}
}

// checkMoved reports whether the ledger or its log has been moved to another location, which
// prevents `serve` from starting.
func checkMoved(h *home.Home) (bool, Diagnosis) {
	cfg, err := h.LoadConfig()
	if err != nil {
		return false, Diagnosis{} // checkConfig reports the error
	}
	_, is, apart, err := h.Place(cfg)
	moved, movedErr := h.Moved()
	if err := cmp.Or(err, movedErr); err != nil {
		return true, newFaultDiagnosis("node", err.Error(), "")
	}
	if moved != nil && apart == "" && is.Confirmed == nil {
		return true, newFaultDiagnosis("node", "cannot run in this directory: "+moved.Error(), "start the node in the new location, and run "+
			"this check there")
	}
	store, err := h.StoreMoved()
	if err != nil {
		return true, newFaultDiagnosis("node", err.Error(), "")
	}
	if store != nil && !h.Elsewhere() {
		return true, newWarningDiagnosis("node", "not running; the log was moved to "+store.To, hint.New("serve", "--data %s --nats %s --nkey FILE", h.Dir(), store.To))
	}
	return false, Diagnosis{}
}

// checkVersions looks for two mistakes that would prevent `serve` from starting: editing an
// operation version that is already registered, and retiring a version that was never registered.
func checkVersions(h *home.Home, contracts []*operation.Contract, registered map[rulesync.OperationVersion]events.Digest) Diagnosis {
	logged := func(v rulesync.OperationVersion) events.Digest { return registered[v] }
	err := rulesync.CheckVersions(contracts, logged)
	if _, unknown := rulesync.LoadRetired(h, contracts, logged); unknown != nil {
		return newFaultDiagnosis("versions", strings.ReplaceAll(errors.Join(err, unknown).Error(), "\n", "; "), "the node will not start until you fix "+h.RetiredFile())
	}
	if err != nil {
		return newFaultDiagnosis("versions", strings.ReplaceAll(err.Error(), "\n", "; "), "the node will not start until you assign a new version number to the "+
			"modified operation, or undo the change")
	}
	return newOKDiagnosis("versions", "no registered operation version has been modified")
}

// newUnresponsiveDiagnosis returns the diagnosis for a node that is running but does not reply.
func newUnresponsiveDiagnosis(cause error) Diagnosis {
	return newUnavailableDiagnosis("node", "running, but not responding: "+cause.Error(), "check the node's log")
}

// checkClock compares the ledger's time with this machine's clock.
func checkClock(ledger events.Instant, now time.Time) Diagnosis {
	const tolerated = 5 * time.Second
	off := ledger.Time().Sub(now)
	if off.Abs() > tolerated {
		return newWarningDiagnosis("clock", "ledger time differs from this machine's clock by "+words.Duration(off.Abs()), "synchronize the clocks; after a clock jump, "+
			"run ", hint.New("ledger confirm-clock", ""))
	}
	return newOKDiagnosis("clock", "ledger time agrees with this machine's clock")
}

// checkTrust checks that the ledger is trusted and is dispatching effects.
func checkTrust(s *wire.Status) Diagnosis {
	switch {
	case s.Newer:
		return diagnoseVerdict(trust.Verdict{Cause: wire.CauseNewer, Reason: s.Reason})
	case !s.Trusted:
		return diagnoseVerdict(trust.Verdict{Cause: s.Cause, Reason: s.Reason, Remedy: s.Remedy})
	case !s.ClockTrusted:
		return newUnavailableDiagnosis("ledger", "writes are blocked, because the system clock jumped", "check the system clock, then run ", hint.New("ledger confirm-clock", ""))
	case !s.Dispatching && len(s.Troubles) > 0:
		return newWarningDiagnosis("ledger", "trusted, but not dispatching effects", "see the faults below")
	case !s.Dispatching && isStopping(s): // the node's own warning reports the stop
		return newOKDiagnosis("ledger", "trusted, at position "+s.Position.String())
	case !s.Dispatching:
		return newWarningDiagnosis("ledger", "trusted, but not dispatching effects", "check the node's log")
	case len(s.Pauses) > 0:
		return newOKDiagnosis("ledger", "trusted, at position "+s.Position.String()+"; paused effects are not sent")
	}
	return newOKDiagnosis("ledger", "trusted, dispatching, at position "+s.Position.String())
}

// isStopping reports whether the node that gave the status is stopping.
func isStopping(s *wire.Status) bool {
	return slices.ContainsFunc(s.Findings, func(f wire.Finding) bool { return f.ID == "stopping" && cmp.Or(f.Node, s.Node) == s.Node })
}

// checkHeads checks that the leader is publishing signed heads of the log.
func checkHeads(s *wire.Status) Diagnosis {
	if s.Heads.Signing || s.Heads.Key != "" && (s.Standby || !s.Trusted) {
		return newOKDiagnosis("heads", display.Heads(&s.Heads))
	}
	return newWarningDiagnosis("heads", display.Heads(&s.Heads), "the ledger keeps working, but auditors cannot get proofs of new events "+
		"until signing resumes")
}

// checkIntake checks that the request queue is being processed, which is not a standby's job.
func checkIntake(i *wire.Intake, trusted, isStandby bool) Diagnosis {
	switch {
	case i.Serving, trusted && isStandby:
		return newOKDiagnosis("intake", display.Intake(i))
	case !trusted:
		return newWarningDiagnosis("intake", display.Intake(i), "queued requests are processed once the ledger is trusted again")
	}
	return newWarningDiagnosis("intake", display.Intake(i), "submit effects without --queue until the queue is in service")
}

// checkFeed checks that the feed is not blocked. A feed that is merely lagging behind the log is
// not reported as a problem.
func checkFeed(f *wire.Feed) Diagnosis {
	if f.Reason != "" {
		return newWarningDiagnosis("feed", display.Feed(f), "the feed catches up automatically once the cause is fixed")
	}
	return newOKDiagnosis("feed", display.Feed(f))
}
