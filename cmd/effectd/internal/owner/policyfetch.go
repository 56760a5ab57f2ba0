package owner

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
)

// policyFetchCmd copies the users, policy and operations from the log to the configuration files.
type policyFetchCmd struct {
	policyFileFlags
	NATS string `name:"nats" placeholder:"URL" help:"External NATS server that stores the log (default: the running node's)."`
	NKey string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the ledger's nkey seed (default: the running node's, or keys/ledger.nk)."`
	cli.NATSFlags
	cli.LedgerContextFlag
}

// Run implements the command.
func (c *policyFetchCmd) Run(e *cli.Env) error {
	if err := c.Check(c.NATS); err != nil {
		return err
	}
	h, err := c.openHome()
	if err != nil {
		return err
	}
	// A list in the data directory would hide the one that the node uses.
	if node, err := home.Open(c.Data, ""); err == nil && node.HasUsersInConfig() && !h.HasUsersInConfig() {
		return clierr.Hint(fmt.Errorf("the node uses the user list in %s", node.UsersFile()), "pass that file's directory to --config")
	}
	rules, err := c.readRules(e.Ctx, h)
	if err != nil {
		return err
	}
	// The node would record a change in its watched directory as the owner's next revision.
	isWatched := h.CheckUnwatched() != nil
	changed, err := rules.writeFiles(h, isWatched)
	if err != nil {
		return err
	}
	if isWatched {
		e.Note("Only the users were fetched, because the node runs with --watch, so its rules change only by revision.")
	}
	e.Show(struct {
		PolicyRevision int64    `json:"policy_revision"`
		UsersRevision  int64    `json:"users_revision"`
		Changed        []string `json:"changed"`
	}{rules.policy.Revision, rules.access.Revision, changed}, func(p *cli.Page) {
		p.Field("policy", "revision "+words.Number(rules.policy.Revision))
		p.Field("users", "revision "+words.Number(rules.access.Revision))
		p.Field("changed", cmp.Or(strings.Join(changed, ", "), "nothing; the files already match the log"))
	})
	return nil
}

// openLog prefers the ledger's key, because the local users and their keys may be outdated.
func (c *policyFetchCmd) openLog(ctx context.Context, h *home.Home) (eventlog.Log, func(), error) {
	log, closeLog, err := connect.Server{URL: c.NATS, NKey: c.NKey, Settings: c.Settings()}.OpenLog(ctx, h)
	if err == nil || c.NATS != "" {
		return log, closeLog, err
	}
	log, closeLog, asAuditor := connect.Target{Data: c.Data}.OpenLog(ctx)
	switch {
	case asAuditor == nil || !h.Elsewhere():
		return log, closeLog, asAuditor
	case errors.Is(err, connect.ErrNotRunning):
		return nil, nil, clierr.Hint(err, "start the node, or pass the server and the ledger's key with --nats URL --nkey FILE")
	}
	return nil, nil, err
}

// fetchedRules are the newest rules in a log.
type fetchedRules struct {
	access    events.AccessChanged
	policy    events.PolicyChanged
	contracts map[rulesync.OperationVersion]events.OperationRegistered
	retired   map[rulesync.OperationVersion]bool
}

func (c *policyFetchCmd) readRules(ctx context.Context, h *home.Home) (*fetchedRules, error) {
	log, closeLog, err := c.openLog(ctx, h)
	if err != nil {
		return nil, err
	}
	defer closeLog()
	r := &fetchedRules{contracts: map[rulesync.OperationVersion]events.OperationRegistered{}, retired: map[rulesync.OperationVersion]bool{}}
	err = logsource.ReadAll(ctx, log, func(s events.Stored) error {
		for _, ev := range s.Events {
			switch d := ev.Data.(type) {
			case events.AccessChanged:
				r.access = d
			case events.PolicyChanged:
				r.policy = d
			case events.OperationRegistered:
				r.contracts[rulesync.OperationVersion{Name: ev.Operation, Number: d.Version}] = d
			case events.OperationRetired:
				r.retired[rulesync.OperationVersion{Name: ev.Operation, Number: d.Version}] = true
			default:
			}
		}
		return nil
	})
	if err == nil && (r.access.Revision == 0 || r.policy.Revision == 0) {
		err = errors.New("the log does not contain a user list and a policy")
	}
	return r, err
}

// writeFiles updates the files that differ from the log, and records which revision each is based on.
// The user list comes last, because a node that has one cannot start without a policy.
func (r *fetchedRules) writeFiles(h *home.Home, onlyUsers bool) (changed []string, err error) {
	users, unreadable := h.Users()
	// A refused `user add` of an earlier version left an empty list on a joined node.
	if unreadable == nil && len(users) == 0 && h.Joined() && h.HoldsFiles() && !h.HasUsersInConfig() {
		if err := os.Remove(h.UsersFile()); err != nil {
			return nil, err
		}
		users, unreadable = h.Users()
	}
	usersDiffer := unreadable != nil || events.DigestOf(home.WithLogDefaults(users, r.access.Users)) != events.DigestOf(r.access.Users)
	if usersDiffer && h.HasUsersInConfig() {
		return nil, fmt.Errorf("%s differs from the log: %w", h.UsersFile(), home.ErrUsersInConfig)
	}
	if !h.HoldsFiles() {
		if err := h.Rebase(func(b *home.Basis) { b.Fetched = true }); err != nil {
			return nil, err
		}
	}
	changed = []string{}
	if !onlyUsers {
		if changed, err = r.writePolicyAndOperations(h); err != nil {
			return nil, err
		}
	}
	if usersDiffer {
		if err := h.SetUsers(r.access.Users); err != nil {
			return nil, err
		}
		changed, users = append(changed, h.UsersFile()), r.access.Users
	}
	return changed, h.Rebase(func(b *home.Basis) {
		b.Users = home.Revision{Number: r.access.Revision, SHA256: events.DigestOf(users)}
	})
}

func (r *fetchedRules) writePolicyAndOperations(h *home.Home) (changed []string, err error) {
	text, unreadable := home.ReadPolicy(h.PolicyFile())
	if changed, err = r.writeOperations(h, errors.Is(unreadable, os.ErrNotExist)); err != nil {
		return nil, err
	}
	logged := events.SavedAnew([]byte(r.policy.Policy))
	if unreadable != nil || !bytes.Equal(events.SavedAnew(text), logged) {
		if err := h.SetPolicy(string(events.UnixLines([]byte(r.policy.Policy)))); err != nil {
			return nil, err
		}
		changed = append(changed, h.PolicyFile())
	}
	return changed, h.Rebase(func(b *home.Basis) {
		b.Config, b.Policy = h.ConfigName(), home.Revision{Number: r.policy.Revision, SHA256: events.DigestBytes(logged)}
	})
}

// writeOperations adds a file for each version that is newer than the unretired local files of its
// operation. It never replaces a file. Retired versions, to which the policy may still refer, are
// written only if withRetired is set, because the owner may have deleted them.
func (r *fetchedRules) writeOperations(h *home.Home, withRetired bool) (written []string, err error) {
	// An invalid file counts as missing. It is reported when the files are applied.
	local, _ := rulesync.LoadContracts(h, func(v rulesync.OperationVersion) events.Digest { return r.contracts[v].Digest })
	retiring, _ := h.Retired() // a load reports the error
	newest, newestActive := map[events.OperationName]int64{}, map[events.OperationName]int64{}
	for _, c := range local {
		newest[c.Name] = max(newest[c.Name], c.Version)
		if !r.retired[rulesync.OperationVersion{Name: c.Name, Number: c.Version}] && !slices.Contains(retiring, home.Retired{Operation: c.Name, Version: c.Version}) {
			newestActive[c.Name] = max(newestActive[c.Name], c.Version)
		}
	}
	var missing []rulesync.OperationVersion
	for v := range r.contracts {
		isActive := !r.retired[v] && !slices.Contains(retiring, home.Retired{Operation: v.Name, Version: v.Number})
		if isActive && v.Number > newestActive[v.Name] || v.Number > newest[v.Name] && (withRetired || !r.retired[v]) {
			missing = append(missing, v)
		}
	}
	slices.SortFunc(missing, func(a, b rulesync.OperationVersion) int { // the newest version gets the plain name
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(b.Number, a.Number))
	})
	written = []string{}
	for _, v := range missing {
		file, err := chooseOperationFile(h, v)
		if err == nil && r.retired[v] {
			_, err = h.Retire(home.Retired{Operation: v.Name, Version: v.Number})
		}
		if err == nil {
			err = atomicfile.MkdirAll(h.OperationsDir(), 0o700)
		}
		if err == nil {
			err = atomicfile.Write(file, []byte(r.contracts[v].Contract), 0o600)
		}
		if err != nil {
			return nil, err
		}
		written = append(written, file)
	}
	return written, nil
}

func chooseOperationFile(h *home.Home, v rulesync.OperationVersion) (file string, err error) {
	for _, suffix := range []int64{0, v.Number} {
		if file, err = h.OperationFile(v.Name, suffix); err != nil {
			return "", err
		}
		if _, err := os.Lstat(file); errors.Is(err, os.ErrNotExist) {
			return file, nil
		}
	}
	return "", fmt.Errorf("%s exists, but does not define version %d of operation %s; move it away, and repeat the command", file, v.Number, v.Name)
}
