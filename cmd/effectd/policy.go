package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/nodefile"
)

// policyCmd are the commands about the owner's policy.
type policyCmd struct {
	Show  policyShowCmd  `cmd:"" help:"Show the policy that decides: the text in the log."`
	Check policyCheckCmd `cmd:"" help:"Check a policy file against the operations, without a node."`
	Test  policyTestCmd  `cmd:"" help:"Ask a policy example questions, and compare the answers."`
	Apply policyApplyCmd `cmd:"" help:"Have the running node load policy.cedar, operations, users and limits."`
	Fetch policyFetchCmd `cmd:"" help:"Write policy and users of the log into the owner's files."`
}

// policyShowCmd shows the policy in the log.
type policyShowCmd struct{ target }

// loggedPolicy is a policy-changed event of the log.
type loggedPolicy struct {
	events.PolicyChanged
	Position events.Position `json:"position"`
	Time     events.Instant  `json:"time"`
}

// Run implements the command.
func (c *policyShowCmd) Run(e *env) error {
	log, closeLog, err := c.resolver().OpenLog(e.ctx)
	if err != nil {
		return err
	}
	defer closeLog()
	found, err := policyIn(e.ctx, log)
	if err != nil {
		return err
	}
	e.show(found, func(p *page) {
		p.field("revision", number(found.Revision))
		p.field("sha256", string(found.PolicySHA256))
		p.field("position", found.Position.String())
		p.field("since", clockTime(found.Time))
		p.line("")
		for line := range strings.Lines(found.Policy) {
			p.line(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
		}
	})
	return nil
}

// backwards is how many entries are read at once when the newest are wanted.
const backwards = 256

// policyIn finds the newest policy, from the end of the log.
func policyIn(ctx context.Context, log eventlog.Log) (*loggedPolicy, error) {
	found, err := newest(ctx, log, policyOf)
	if err == nil && found == nil {
		err = errors.New("the log has no policy")
	}
	return found, err
}

// newest is the last of what entries have, searched from the end of the log; nil if none
// has it.
func newest[T any](ctx context.Context, log eventlog.Log, of func(*events.Stored) *T) (found *T, err error) {
	last, err := log.Last(ctx)
	for err == nil && found == nil && last > 0 {
		first := max(last, backwards) - backwards + 1
		for next := first; next <= last; {
			entries, err := log.Read(ctx, next, int(last-next)+1)
			if err != nil {
				return nil, err
			}
			if len(entries) == 0 {
				return nil, fmt.Errorf("the log ends before entry %d", next)
			}
			for i := range entries {
				if v := of(&entries[i]); v != nil {
					found = v
				}
			}
			next += uint64(len(entries))
		}
		last = first - 1
	}
	return found, err
}

func policyOf(s *events.Stored) (found *loggedPolicy) {
	for i := range s.Events {
		if d, ok := s.Events[i].Data.(events.PolicyChanged); ok {
			found = &loggedPolicy{d, events.Position{Seq: s.Seq, Index: i}, s.Events[i].Time}
		}
	}
	return found
}

// policyFile names a policy of a configuration directory.
type policyFile struct {
	data
	Config string `placeholder:"DIR" type:"path" help:"Directory of operations and policy (default: that of the running node, or the data directory)."`
}

// home finds the directories.
func (c *policyFile) home() (*home.Home, error) {
	h, err := home.Open(c.Data, c.Config)
	if err != nil || c.Config != "" {
		return h, err
	}
	if node, err := connect.Node(h); err == nil {
		return home.Open(c.Data, node.Config)
	}
	return h, nil
}

// read checks a policy against the operation files.
func (c *policyFile) read(e *env, h *home.Home, file string) (*policy.Policy, []*operation.Contract, error) {
	contracts, err := datadir.Contracts(e.ctx, h)
	if err != nil {
		return nil, nil, err
	}
	p, err := embedded.ReadPolicyFor(contracts, file)
	return p, contracts, err
}

// policyCheckCmd checks a policy as a node would.
type policyCheckCmd struct {
	policyFile
	File string `arg:"" optional:"" type:"existingfile" help:"The policy (default: policy.cedar of the directory)."`
}

// Run implements the command.
func (c *policyCheckCmd) Run(e *env) error {
	h, err := c.home()
	if err != nil {
		return err
	}
	file := cmp.Or(c.File, h.PolicyFile())
	p, contracts, err := c.read(e, h, file)
	if err != nil {
		return err
	}
	warnings := append([]string{}, datadir.Warnings(contracts)...)
	for _, says := range datadir.LegacyErrors(contracts) {
		warnings = append(warnings, says+": "+datadir.FixLegacy)
	}
	for _, w := range policyWarnings(p, contracts) {
		warnings = append(warnings, fmt.Sprintf("%s:%d: %s", file, w.Line, w.Says))
	}
	e.show(struct {
		File       string   `json:"file"`
		Policies   int      `json:"policies"`
		Operations int      `json:"operations"`
		Warnings   []string `json:"warnings"`
	}{file, p.Len(), len(contracts), warnings}, func(out *page) {
		for _, w := range warnings {
			out.line("warning: " + w)
		}
		out.line(file + ": " + count(p.Len(), "policy", "policies") + ", good for " + count(len(contracts), "contract", "contracts"))
	})
	return nil
}

// policyWarnings looks for what a good policy may not mean.
func policyWarnings(p *policy.Policy, contracts []*operation.Contract) policy.Faults {
	known, payloads := make([]policy.Operation, len(contracts)), make([]policy.Payload, len(contracts))
	for i, c := range contracts {
		known[i], payloads[i] = policy.Operation{Name: c.Name, Exposes: c.Exposes, Units: c.Units}, c
	}
	return p.Warnings(known, payloads)
}

// policyApplyCmd has the running node load the owner's files.
type policyApplyCmd struct {
	policyFile
	Replace bool `help:"Replace what the log has by now, though the files were made from an older revision of it."`
}

// Run implements the command.
func (c *policyApplyCmd) Run(e *env) error {
	h, err := c.home()
	if err != nil {
		return err
	}
	text, err := home.ReadPolicy(h.PolicyFile())
	if err != nil {
		return fmt.Errorf("policy: %w", err)
	}
	digest := events.DigestBytes(text)
	before, unread := connect.Node(h)
	if c.Replace {
		if unread != nil {
			return unread
		}
		if err := h.Rebase(func(b *home.Basis) {
			b.Config = h.ConfigName()
			b.Policy, b.Users, b.Limits = home.Revision{Number: before.PolicyRevision}, home.Revision{Number: before.UsersRevision}, home.Revision{Number: before.LimitsRevision}
		}); err != nil {
			return err
		}
	}
	node, err := e.reloaded(h, func(r nodefile.Info) bool { return r.PolicySHA256 == digest })
	known := err == nil
	if errors.Is(err, connect.ErrNotRunning) {
		_, _, err = c.read(e, h, h.PolicyFile())
	}
	if err != nil {
		return err
	}
	if known {
		if err := c.outdated(e, h, node); err != nil {
			return err
		}
	}
	contracts, _ := datadir.Contracts(e.ctx, h) // errors in the files were reported above
	for _, w := range datadir.Warnings(contracts) {
		e.note("warning: %s", plain(w))
	}
	e.show(struct {
		PolicySHA256 events.Digest `json:"policy_sha256"`
		Revision     int64         `json:"revision,omitzero"`
		Changed      bool          `json:"changed"`
		Known        bool          `json:"known"`
		AlsoChanged  []string      `json:"also_changed,omitempty"` // "limits", "users"
		Later        []string      `json:"later,omitempty"`        // settings of effectd.yaml that hold from the next start on
	}{digest, node.PolicyRevision, known && node.PolicyRevision != before.PolicyRevision, known, node.AlsoChanged, node.Later}, func(p *page) {
		p.field("policy", h.PolicyFile())
		p.field("sha256", string(digest))
		switch {
		case !known:
			p.field("known", "it is good; from the next effectd serve on")
		case node.PolicyRevision == before.PolicyRevision:
			p.field("revision", number(node.PolicyRevision)+", as before: the text is the same")
		default:
			p.field("revision", number(node.PolicyRevision)+", from now on, for whatever is not sent yet")
		}
		p.field("also changed", strings.Join(node.AlsoChanged, ", "))
		if known && len(node.Later) > 0 {
			p.field("not yet", datadir.DescribePending(h, node))
		}
	})
	return nil
}

// outdated says which files the log has newer revisions of. They were not changed since
// they were loaded, so they propose nothing; a policy that is to be applied is not.
func (c *policyApplyCmd) outdated(e *env, h *home.Home, node nodefile.Info) error {
	b, err := h.Basis()
	if err != nil {
		return err
	}
	if b.Users.Number < node.UsersRevision {
		e.note("%s", datadir.DescribeOutdated(h.UsersFile(), b.Users.Number, node.UsersRevision))
	}
	if b.Policy.Number < node.PolicyRevision {
		return clierr.Hint(errors.New(datadir.DescribeOutdated(h.PolicyFile(), b.Policy.Number, node.PolicyRevision)),
			"have the log's in the file: effectd policy fetch; or replace it by the file: effectd policy apply --replace")
	}
	return nil
}
