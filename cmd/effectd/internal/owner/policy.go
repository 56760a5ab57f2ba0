package owner

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/projector"
)

// PolicyCmd groups the subcommands that manage the policy.
type PolicyCmd struct {
	Show  policyShowCmd  `cmd:"" help:"Show the active policy, or an earlier one, as recorded in the log."`
	Check policyCheckCmd `cmd:"" users:"owner" help:"Validate a policy file against the operations. Does not require a running node."`
	Test  policyTestCmd  `cmd:"" users:"owner" help:"Evaluate a policy on example requests, and compare the results with the expected decisions."`
	Apply policyApplyCmd `cmd:"" users:"owner" help:"Reload policy.cedar, operations, users and limits in the running node."`
	Fetch policyFetchCmd `cmd:"" users:"owner" help:"Copy the users, policy and operations from the log to the local files."`
}

// policyShowCmd shows the policy that the log has recorded, now or at an earlier point.
type policyShowCmd struct {
	cli.Target
	AsOf string `name:"as-of" placeholder:"SEQ.N|TIME|1h" help:"Show the policy that was in force at a log position, at a time, or a duration such as 1h ago."`
	cli.FromLogFlag
}

// LoggedPolicy is a policy as recorded in the log by a policy-changed event.
type LoggedPolicy struct {
	events.PolicyChanged
	Position events.Position `json:"position"`
	Time     events.Instant  `json:"time"`
}

// Run implements the command.
func (c *policyShowCmd) Run(e *cli.Env) error {
	point, err := cli.ParseReplayPoint("--as-of", c.AsOf, e.Now())
	if err != nil {
		return err
	}
	log, closeLog, err := c.Resolver().OpenLog(e.Ctx)
	if err != nil {
		return err
	}
	defer closeLog()
	var start replay.Checkpoint
	if c.AsOf != "" {
		var scratch *projector.Scratch
		start, scratch = c.OpenCheckpoint(e, &cli.LogSourceFlags{Target: c.Target}, log, point)
		if start != nil {
			e.AddCleanup(scratch.Close)
		}
	}
	found, err := findPolicyAt(e, log, start, point)
	if err != nil {
		return err
	}
	e.Show(found, func(p *cli.Page) {
		p.Field("revision", words.Number(found.Revision))
		p.Field("sha256", string(found.PolicySHA256))
		p.Field("position", found.Position.String())
		p.Field("since", display.Time(found.Time))
		p.Field("author", words.Attribution(found.Attribution))
		p.Line("")
		for line := range strings.Lines(found.Policy) {
			p.Line(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
		}
	})
	return nil
}

// findPolicyAt returns the policy that was in force at a point. A checkpoint before that point, which may be
// nil, saves searching the entries that precede it.
func findPolicyAt(e *cli.Env, log eventlog.Log, start replay.Checkpoint, point replay.Point) (*LoggedPolicy, error) {
	last, err := log.Last(e.Ctx)
	if err != nil {
		return nil, err
	}
	reader := replay.Reader{Filter: replay.Filter{Types: []events.Type{events.TypePolicyChanged}}, Read: e.NewScan("policy show").Reading(log)}
	end, err := reader.Read.Resolve(point, last)
	if err != nil {
		return nil, err
	}
	var found *LoggedPolicy
	examine := func(s *events.Stored) bool {
		for _, item := range reader.Select(s) {
			if d, ok := item.Event.Data.(events.PolicyChanged); ok && !end.Less(item.Position) {
				found = &LoggedPolicy{d, item.Position, item.Event.Time}
			}
		}
		return found == nil
	}
	unsearched := end.Seq
	if start != nil {
		err = reader.Backward(start.State().Seq()+1, unsearched, examine)
		unsearched = start.State().Seq()
		if at := replay.LastPolicy(start); err == nil && found == nil && !at.IsZero() {
			cli.NoteCheckpoint(e, start)
			unsearched = at.Seq
		}
	}
	if err == nil && found == nil {
		err = reader.Backward(1, unsearched, examine)
	}
	if err == nil && found == nil {
		err = errors.New("the log has no policy up to " + point.String())
	}
	return found, err
}

// policyFileFlags holds the flags that locate the configuration directory and its policy.
type policyFileFlags struct {
	cli.DataDirFlag
	Config string `placeholder:"DIR" type:"path" help:"Directory that contains the operations and the policy (default: the running node's configuration directory, or the data directory)."`
}

// openHome opens the data and configuration directories.
func (pf *policyFileFlags) openHome() (*home.Home, error) {
	h, err := home.Open(pf.Data, pf.Config)
	if err != nil || pf.Config != "" {
		return h, err
	}
	if node, err := connect.Node(h); err == nil {
		return home.Open(pf.Data, node.Config)
	}
	return h, nil
}

// openRules is like openHome, but fails if the node has no policy and the command names no file.
func (pf *policyFileFlags) openRules(file string) (*home.Home, error) {
	h, err := pf.openHome()
	if err == nil && file == "" && h.Joined() {
		if _, missing := os.Stat(h.PolicyFile()); errors.Is(missing, os.ErrNotExist) {
			err = fmt.Errorf("%s: %w", h.ConfigDir(), home.ErrNotFetched)
		}
	}
	return h, err
}

// read parses a policy and validates it against the operation files.
func (pf *policyFileFlags) read(e *cli.Env, h *home.Home, file string) (*policy.Policy, []*operation.Contract, error) {
	contracts, err := datadir.Contracts(e.Ctx, h)
	if err != nil {
		return nil, nil, err
	}
	p, err := rulesync.ReadPolicy(contracts, file)
	if err == nil {
		err = datadir.CheckPolicyRules(h, file, p, contracts)
	}
	return p, contracts, err
}

// policyCheckCmd validates a policy with the same checks that a node applies.
type policyCheckCmd struct {
	policyFileFlags
	File string `arg:"" optional:"" type:"existingfile" help:"Policy file (default: policy.cedar in the configuration directory)."`
}

// Run implements the command.
func (c *policyCheckCmd) Run(e *cli.Env) error {
	h, err := c.openRules(c.File)
	if err != nil {
		return err
	}
	file := cmp.Or(c.File, h.PolicyFile())
	p, contracts, err := c.read(e, h, file)
	if err != nil {
		return err
	}
	skipped, err := datadir.CheckRefusals(e.Ctx, h, contracts)
	if err != nil {
		return err
	}
	warnings := append(append([]string{}, skipped...), datadir.Warnings(contracts)...)
	for _, says := range datadir.LegacyErrors(contracts) {
		warnings = append(warnings, says+": "+datadir.FixLegacy)
	}
	for _, w := range p.Warnings(rulesync.DescribeContracts(contracts)) {
		warnings = append(warnings, fmt.Sprintf("%s:%d: %s", file, w.Line, w.Says))
	}
	warnings = append(warnings, datadir.AnnotationWarnings(h, file, p, e.Now())...)
	var unapplied []string
	if c.File == "" { // otherwise, only that file is in question
		unapplied, _ = datadir.CompareVersions(e.Ctx, h, contracts)
	}
	e.Show(struct {
		File       string   `json:"file"`
		Policies   int      `json:"policies"`
		Operations int      `json:"operations"`
		Warnings   []string `json:"warnings"`
		Unapplied  []string `json:"unapplied,omitempty"`
	}{file, p.Len(), len(contracts), warnings, unapplied}, func(out *cli.Page) {
		for _, w := range warnings {
			out.Line("warning: " + out.AddConnectionFlags(w))
		}
		out.Line(file + ": " + words.Count(p.Len(), "policy", "policies") + ", valid for " + words.Count(len(contracts), "contract", "contracts"))
	})
	return reportUnapplied(e, "the files are valid, but applying them would leave these operations different from their files", unapplied)
}

// reportUnapplied makes a command that has printed its result fail, if any operations differ from their files.
func reportUnapplied(e *cli.Env, summary string, unapplied []string) error {
	if len(unapplied) == 0 {
		return nil
	}
	e.Note("error: %s:", summary)
	e.NoteEach("  %s", unapplied)
	return cli.ExitRefused
}

// policyApplyCmd makes the running node reload its configuration files.
type policyApplyCmd struct {
	policyFileFlags
	Replace bool `help:"Apply the files even if they are based on an outdated revision. This overwrites the newer revision in the log."`
	attributionFlags
	cli.YesFlag
}

// Run implements the command.
func (c *policyApplyCmd) Run(e *cli.Env) error {
	h, err := c.openRules("")
	if err != nil {
		return err
	}
	text, err := home.ReadPolicy(h.PolicyFile())
	if err != nil {
		return fmt.Errorf("read policy: %w", err)
	}
	if err := h.CheckRetention(); err != nil {
		return err
	}
	digest := events.DigestBytes(text)
	before, nodeErr := connect.Node(h)
	parsed, parseErr := policy.Parse(text, nil) // the node, or the check below, reports the error
	if nodeErr == nil && parseErr == nil && c.changesPolicy(h, before, digest) {
		if err := c.confirmEndedWork(e, h, text); err != nil {
			return err
		}
	}
	change, err := c.beginChange(e, h)
	if err != nil {
		return err
	}
	defer change.End()
	change.State(nodectl.ListAllEdits(h, text)...)
	if c.Replace && !before.Watch { // with --watch, only the revision decides
		if nodeErr != nil {
			return nodeErr
		}
		if err := h.Rebase(func(b *home.Basis) {
			b.Config, b.Withheld = h.ConfigName(), nil
			b.Policy, b.Users, b.Limits = home.Revision{Number: before.PolicyRevision}, home.Revision{Number: before.UsersRevision}, home.Revision{Number: before.LimitsRevision}
		}); err != nil {
			return err
		}
	}
	if parsed.HasQuorums() && parsed.CheckQuorums() == nil {
		if err := h.Rebase(func(b *home.Basis) { b.Reapply = true }); err != nil {
			return err
		}
	}
	contracts, _ := datadir.Contracts(e.Ctx, h) // errors in the files are reported below
	// After the reload, the node lists the new key for every version, so compare the keys first.
	keyWarnings := checkBusinessKeys(e, h.Dir(), contracts)
	node, err := nodectl.Reload(e, h, func(r nodefile.Info) bool { return r.PolicySHA256 == digest })
	known := err == nil
	if errors.Is(err, connect.ErrNotRunning) {
		node = nodefile.Info{} // a killed node may have left the result of its last reload
		if _, _, err = c.read(e, h, h.PolicyFile()); err == nil {
			var added []*operation.Contract
			added, node.Warnings, err = datadir.CheckNewVersions(e.Ctx, h, contracts)
			node.Warnings = slices.Concat(node.Warnings, listCutoffWarnings(e, h, added))
		}
	}
	if err != nil {
		return err
	}
	if len(node.Unapplied) == 0 { // a node before 0.11.0 does not list them
		var weaker []string
		node.Unapplied, weaker = datadir.CompareVersions(e.Ctx, h, contracts)
		node.Warnings = slices.Concat(node.Warnings, weaker)
	}
	if known {
		if err := c.checkOutdated(e, h, node); err != nil {
			return err
		}
		if node.IgnoredQuorums != "" {
			return errors.New("the files were loaded, but " + node.IgnoredQuorums)
		}
	} else {
		change.Defer()
	}
	warnings := append(datadir.Warnings(contracts), datadir.SettingsWarnings(h)...)
	for _, w := range node.Warnings {
		if !slices.Contains(warnings, w) && !slices.Contains(node.Unapplied, w) {
			warnings = append(warnings, w)
		}
	}
	if parseErr == nil {
		warnings = append(warnings, datadir.AnnotationWarnings(h, h.PolicyFile(), parsed, e.Now())...)
	}
	e.NoteEach("warning: %s", warnings)
	e.NoteEach("warning: %s", datadir.WeakerVersions(e.Ctx, h))
	printContractWarnings(e, contracts, keyWarnings)
	printContractWarnings(e, contracts, datadir.DeadlineWarnings(e.Ctx, h, contracts))
	e.Show(struct {
		PolicySHA256 events.Digest `json:"policy_sha256"`
		Revision     int64         `json:"revision,omitzero"`
		Changed      bool          `json:"changed"`
		Known        bool          `json:"known"`
		// may contain "limits" and "users"
		AlsoChanged []string `json:"also_changed,omitempty"`
		// Later lists the settings in effectd.yaml that have changed but will not take effect until
		// the node is restarted.
		Later []string `json:"later,omitempty"`
		// Loaded describes every change that the node recorded in the log.
		Loaded []string `json:"loaded,omitempty"`
		// Unapplied describes each operation whose rules in force are not those of its files.
		Unapplied []string `json:"unapplied,omitempty"`
	}{digest, node.PolicyRevision, known && node.PolicyRevision != before.PolicyRevision, known, node.AlsoChanged, node.Later, node.Loaded, node.Unapplied}, func(p *cli.Page) {
		p.Field("policy", h.PolicyFile())
		p.Field("sha256", string(digest))
		switch {
		case !known:
			p.Field("status", "the policy is valid, and takes effect the next time the node starts")
			p.Field("collection", describeConfiguredCollection(h))
		case node.PolicyRevision == before.PolicyRevision:
			p.Field("revision", words.Number(node.PolicyRevision)+", unchanged")
		default:
			p.Field("revision", words.Number(node.PolicyRevision)+", now applies to all unsent effects")
		}
		p.Field("also changed", strings.Join(node.AlsoChanged, ", "))
		printLoaded(p, node.Loaded)
		if known && len(node.Later) > 0 {
			p.Field("needs restart", datadir.DescribePending(h, node))
		}
	})
	if known && nodeErr == nil && node.PolicyRevision > before.PolicyRevision {
		noteDeniedRequests(e, h, node.PolicyRevision-1, true)
	} else if b, _ := h.Basis(); !known && b.Policy.Number > 0 && b.Policy.SHA256 != digest {
		noteDeniedRequests(e, h, b.Policy.Number, false)
	}
	if !known {
		return reportUnapplied(e, "the next start loads the other files, but these operations will differ from their files", node.Unapplied)
	}
	return reportUnapplied(e, "the other files were loaded, but these operations differ from their files", node.Unapplied)
}

// changesPolicy reports whether a reload would replace the running node's policy with the file's.
func (c *policyApplyCmd) changesPolicy(h *home.Home, node nodefile.Info, file events.Digest) bool {
	basis, _ := h.Basis() // [policyApplyCmd.checkOutdated] reports the error
	isCurrent := c.Replace || basis.Policy.Number >= node.PolicyRevision
	return isCurrent && file != node.PolicySHA256
}

// listCutoffWarnings names the new versions that a gap will block once the stopped node has started.
func listCutoffWarnings(e *cli.Env, h *home.Home, added []*operation.Contract) (warnings []string) {
	if len(added) == 0 || h.Elsewhere() {
		return nil
	}
	end, isRead := replayAsOwner(e, h)
	if !isRead {
		return nil // the node's start reports it
	}
	_, place, _, _ := h.Place(home.Config{})
	unlogged := cmp.Or(place.Confirmed, &home.Confirmation{})
	for _, c := range added {
		until := end.State.Recognized(c)
		if unlogged.HistoryMissing {
			until = end.State.WouldRecognize(c, unlogged.Since, nil)
		}
		if until != aggregate.Never && !slices.Contains(unlogged.Allowed, c.Name) {
			warnings = append(warnings, "once the node has started, "+end.State.CutoffWarning(c.Name, until))
		}
	}
	return warnings
}

// describeConfiguredCollection returns "" unless effectd.yaml turns garbage collection on.
func describeConfiguredCollection(h *home.Home) string {
	settings, err := h.LoadConfig()
	if err != nil {
		return ""
	}
	limits := settings.WithDefaults().Limits
	if limits.EffectRecords == 0 && limits.LiveBytes == 0 {
		return ""
	}
	return "on, because effectd.yaml limits the records (profile " + limits.Profile + "); collected effects can no longer be listed or corrected"
}

// checkOutdated reports any configuration files that are based on an older revision than the one in
// the log. The node ignores such a file if it is unchanged since it was last loaded, and refuses it
// if it has been edited. If the policy file is outdated, checkOutdated returns an error, because
// the user explicitly asked for that file to be applied.
func (c *policyApplyCmd) checkOutdated(e *cli.Env, h *home.Home, node nodefile.Info) error {
	b, err := h.Basis()
	if err != nil {
		return err
	}
	if b.Users.Number < node.UsersRevision {
		e.Note("%s", datadir.DescribeOutdated(h.UsersFile(), b.Users.Number, node.UsersRevision))
	}
	if b.Policy.Number < node.PolicyRevision {
		return clierr.Hint(errors.New(datadir.DescribeOutdated(h.PolicyFile(), b.Policy.Number, node.PolicyRevision)),
			"to update the file from the log, run effectd policy fetch; to replace the revision in the log with your file, run: effectd "+
				"policy apply --replace")
	}
	return nil
}
