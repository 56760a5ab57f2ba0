package agent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/filelock"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/cmd/effectd/internal/wrap"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// The agent's task is meant to outlast ordinary use. Its owner can amend it.
const (
	agentTaskCalls = 1_000_000
	agentTaskLife  = 365 * 24 * time.Hour
	// agentTaskRenewal is the remaining life below which `effectd wrap` extends the task.
	agentTaskRenewal = 30 * 24 * time.Hour
)

// An agentLedger is the ledger that `effectd wrap` sets up.
type agentLedger struct {
	e    *cli.Env
	dir  string
	home *home.Home // nil until the ledger exists and its node is running
}

// open starts the node of an existing ledger, and returns the ledger's contents. It keeps other runs
// of `effectd wrap` waiting until this one ends.
func (l *agentLedger) open() (existing wrap.Ledger, err error) {
	h, err := home.Open(l.dir, "")
	if errors.Is(err, home.ErrNotLedger) || errors.Is(err, home.ErrUnfinished) {
		return existing, nil
	}
	if err != nil {
		return existing, err
	}
	if err := background.CheckStartable(h); err != nil {
		return existing, clierr.Hint(err, "use another --data directory, or import the servers with effectd operation import")
	}
	unlock, err := lockWrapRecords(l.e, l.dir)
	if err != nil {
		return existing, err
	}
	l.e.AddCleanup(func() error { unlock(); return nil })
	node := background.Node{Home: h, Warn: l.e.Note}
	info, err := node.Start(l.e.Ctx)
	if err != nil {
		return existing, err
	}
	if info.LocalURL == "" {
		return existing, clierr.Hint(errors.New("the running node has no console, which approvals need"), "restart the node without --console off")
	}
	basis, err := h.Basis()
	if err != nil {
		return existing, err
	}
	if text, err := home.ReadPolicy(h.PolicyFile()); err != nil || events.DigestBytes(events.SavedAnew(text)) != basis.Policy.SHA256 {
		return existing, clierr.Hint(errors.Join(err, fmt.Errorf("%s differs from the policy in force, and this command would apply it", h.PolicyFile())),
			"apply the file with effectd policy apply --data %s, or undo your changes", hint.Quote(l.dir))
	}
	l.home = h
	if existing.Records, err = wrap.ReadRecords(h); err != nil {
		return existing, err
	}
	if existing.Users, err = h.Users(); err != nil {
		return existing, err
	}
	err = l.asOperator(func(ctx context.Context, c *client.Client) error {
		all, err := c.Operations(ctx)
		existing.Operations = all.Items
		if err != nil {
			return err
		}
		if err := wrap.CheckApplied(h, all.Items); err != nil {
			return clierr.Hint(err, "apply the files with effectd policy apply --data %s, or undo your changes", hint.Quote(l.dir))
		}
		existing.Calls, err = readCalls(ctx, c, all.Items)
		return err
	})
	return existing, errors.Join(err, node.KeepConsole(info))
}

func lockWrapRecords(e *cli.Env, dir string) (unlock func(), err error) {
	return filelock.Lock(e.Ctx, filepath.Join(dir, "wrap.lock"))
}

// create creates and opens the ledger, unless it is open.
func (l *agentLedger) create() error {
	if l.home != nil {
		return nil
	}
	if _, err := background.Create(l.e.Ctx, l.dir); err != nil {
		return err
	}
	existing, err := l.open()
	if err == nil && !existing.Records.IsEmpty() {
		return errors.New("another effectd wrap has just changed the ledger; run this command again")
	}
	return err
}

// asOperator calls f as the first of the default tenant's operators whose key is in the directory.
func (l *agentLedger) asOperator(f func(context.Context, *client.Client) error) error {
	operator, err := connect.LocalOperator(l.home)
	if err != nil {
		return err
	}
	t := cli.Target{DataDirFlag: cli.DataDirFlag{Data: l.dir}, As: string(events.ActorOf(home.DefaultTenant, operator))}
	return t.Call(l.e, events.RoleOperator, f)
}

// applyFiles loads the policy, and the files and retirements of the wrapped tools' operations.
func (l *agentLedger) applyFiles(operations []events.OperationName) error {
	text, err := home.ReadPolicy(l.home.PolicyFile())
	retired, retiredErr := l.home.Retired()
	if err := errors.Join(err, retiredErr); err != nil {
		return err
	}
	retired = slices.DeleteFunc(retired, func(r home.Retired) bool { return !slices.Contains(operations, r.Operation) })
	return nodectl.RequestAsSystemUser(l.e, l.home, home.Request{Policy: events.DigestBytes(text), Operations: operations, Retire: retired})
}

// equipAgent gives the agent whichever of its user, token and task it lacks.
func (l *agentLedger) equipAgent(r *wrap.Record) error {
	_, err := cli.LookupUser(l.home, home.DefaultTenant, r.User)
	isNew := errors.Is(err, home.ErrUnknownUser)
	if isNew {
		err = l.e.Users.Add(l.e, l.dir, string(r.User), events.RoleProducer)
	}
	if err != nil {
		return err
	}
	if err := l.issueToken(r); err != nil {
		return err
	}
	return l.asOperator(func(ctx context.Context, c *client.Client) error {
		if r.Task != "" && !isNew {
			if isUsable, err := l.renewTask(ctx, c, r); isUsable || err != nil {
				return err
			}
		}
		return l.openTask(ctx, c, r, isNew)
	})
}

func (l *agentLedger) issueToken(r *wrap.Record) error {
	node, err := connect.Node(l.home)
	if err != nil {
		return err
	}
	old, _ := home.ReadSecret(r.TokenFile(l.home)) // a token that cannot be read is replaced
	if slices.ContainsFunc(node.Tokens, func(t events.Token) bool { return t.SHA256 == events.DigestBytes([]byte(old)) }) {
		return nil
	}
	token, err := l.e.Users.IssueToken(l.e, l.dir, string(r.User))
	if err != nil {
		return err
	}
	return atomicfile.Write(r.TokenFile(l.home), []byte(token+"\n"), 0o600)
}

// renewTask reports whether the agent can still use its task, and extends the task if it ends soon.
// Under a new task, a repeated step would be refused, instead of getting its stored result.
func (l *agentLedger) renewTask(ctx context.Context, c *client.Client, r *wrap.Record) (isUsable bool, err error) {
	t, err := c.TaskGet(ctx, wire.TaskGetRequest{TaskID: r.Task})
	if err != nil {
		return false, err
	}
	left := t.ExpiresAt.Time().Sub(l.e.Now())
	if t.Closed != nil || left <= 0 || !slices.Contains(t.Holders, events.ActorOf(home.DefaultTenant, r.User)) {
		return false, nil
	}
	if left < agentTaskRenewal {
		_, err = c.TaskAmend(ctx, wire.TaskAmendRequest{TaskID: r.Task, ExpiresAt: l.e.Now().Add(agentTaskLife).UTC().Format(time.RFC3339)})
	}
	return true, err
}

func (l *agentLedger) openTask(ctx context.Context, c *client.Client, r *wrap.Record, isNewUser bool) error {
	for n := 1; ; n++ {
		// The expiry is absolute, so that the request never counts as a repeat of an earlier task's.
		r.Task = events.TaskID(strings.TrimSuffix(string(r.User)+"."+strconv.Itoa(n), ".1"))
		_, err := c.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: r.Task, Budgets: events.Amounts{operation.EffectsUnit: agentTaskCalls},
			Holders: []events.Actor{events.ActorOf(home.DefaultTenant, r.User)}, ExpiresAt: l.e.Now().Add(agentTaskLife).UTC().Format(time.RFC3339Nano)})
		if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.TaskExists {
			continue
		}
		if err != nil {
			return fmt.Errorf("open the task %s: %w", r.Task, err)
		}
		if isNewUser {
			r.RunPrefix = string(r.Task)
		}
		return r.Save(l.home)
	}
}

// inviteApprover returns an invitation for the approver, unless some approver has a passkey.
func (l *agentLedger) inviteApprover() (link string, err error) {
	users, err := l.home.Users()
	node, nodeErr := connect.Node(l.home)
	if err := errors.Join(err, nodeErr); err != nil {
		return "", err
	}
	name := ""
	for _, u := range users {
		switch {
		case u.Tenant != home.DefaultTenant || u.Role != events.RoleApprover:
		case len(node.Passkeys[events.ActorOf(u.Tenant, u.Principal)]) > 0:
			return "", nil
		case name == "" || u.Principal == "approver":
			name = string(u.Principal)
		}
	}
	if name == "" {
		name = "approver"
		if err := l.e.Users.Add(l.e, l.dir, name, events.RoleApprover); err != nil {
			return "", err
		}
	}
	return l.e.Users.Invite(l.e, l.dir, name)
}
