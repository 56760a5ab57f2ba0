// Package local connects guards to the ledger on their machine, which it creates, starts and equips
// when necessary.
//
// The package maintains the following invariants:
//
//	L1  Guards take turns at the set-up, and each part of it can be repeated after a crash.
//	L2  The guard's users exist only after the policies that restrict them are in force.
//	L3  The set-up applies no edit that the owner has not applied, and undoes none of the owner's
//	    restrictions, except for the end of the task.
//	L4  The node does not inherit a server's credentials from the guard's environment, and only the node
//	    inherits the root key.
package local

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/filelock"
	"github.com/effectd/effectd/cmd/effectd/internal/workstation"
	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A Node is the node of the guards' data directory.
type Node struct {
	Dir string
	Env workstation.Env
	// Apply makes the running node load the named parts of its files.
	Apply func(*home.Home, home.Request) error
	Warn  func(format string, args ...any)
}

// SetUp makes sure that the ledger exists, that its node runs, and that it accepts guarded calls.
func (n Node) SetUp(ctx context.Context) (*home.Home, error) {
	unlock, err := n.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	h, err := home.Open(n.Dir, "")
	if errors.Is(err, home.ErrNotLedger) || errors.Is(err, home.ErrUnfinished) {
		h, err = background.Create(ctx, n.Dir)
	}
	if err != nil {
		return nil, err
	}
	if err := errors.Join(n.Env.RecordLedger(n.Dir), n.Env.RecordDesktop(n.Dir)); err != nil {
		n.Warn("warning: a guard that starts without XDG_STATE_HOME or DISPLAY may not find this ledger or your desktop: %v", err)
	}
	if err := n.start(ctx, h); err != nil {
		return nil, err
	}
	refusal := n.checkUsers()
	if refusal == nil {
		if err := n.hideArguments(ctx, h); err != nil { // doctor fails until that has worked
			n.Warn("warning: the arguments of writes still enter the log: %v", err)
		}
		return h, nil
	}
	var tasks int
	if err := n.asOperator(func(c *client.Client) (err error) { _, tasks, err = findTask(ctx, c); return err }); err != nil {
		return nil, err
	}
	if tasks > 0 { // the set-up was complete
		return nil, fmt.Errorf("%w; a guard does not bring back a user that the owner has removed, but can use another --data directory", refusal)
	}
	return h, n.install(ctx, h)
}

func (n Node) lock(ctx context.Context) (unlock func(), err error) {
	if err := atomicfile.MkdirAll(n.Dir, 0o700); err != nil {
		return nil, err
	}
	return filelock.Lock(ctx, filepath.Join(n.Dir, "guard.lock"))
}

// start starts the node, or replaces an idle background node of an earlier version.
func (n Node) start(ctx context.Context, h *home.Home) error {
	node := background.Node{Home: h, Warn: n.Warn, Env: nodeEnvironment()}
	info, err := node.Start(ctx)
	if err != nil {
		return err
	}
	var status wire.Status
	if err := n.asOperator(func(c *client.Client) (err error) { status, err = c.Status(ctx); return err }); err != nil {
		return err
	}
	isOlder := background.IsOlder(status.Program)
	isIdle := status.Effects[wire.StateAdmitted]+status.Effects[wire.StateDispatched] == 0
	switch {
	case isOlder && isIdle && node.IsInBackground(info):
		if _, err = node.Stop(ctx); err == nil {
			_, err = node.Start(ctx)
		}
		if err == nil {
			n.Warn("note: replaced the running node of %s with this version", status.Program)
		}
		return err
	case !status.Trusted:
		return fmt.Errorf("the node is not writing: %s; run %s", status.Reason, n.command("doctor"))
	case status.Format < events.OldestWrittenLogFormat:
		return fmt.Errorf("the running node is %s, and its log is too old for guarded calls; when its work is done, run %s", status.Program, n.command("stop"))
	case isOlder:
		return n.asOperator(func(c *client.Client) error { return n.refuseWrappedTools(ctx, c, status.Program) })
	}
	return nil
}

// refuseWrappedTools returns an error if a node of an earlier version can still send a wrapped call.
// A guard does not know that call's step, and would perform it again.
func (n Node) refuseWrappedTools(ctx context.Context, c *client.Client, program string) error {
	all, err := c.Operations(ctx)
	if err == nil && slices.ContainsFunc(all.Items, func(o wire.Operation) bool { return o.Wrapped != nil && !o.Retired }) {
		return fmt.Errorf("the running node is %s, and can still send the calls of wrapped tools, which a guard would repeat; "+
			"run %s, and then try again", program, n.command("stop"))
	}
	return err
}

func (n Node) command(words string) string {
	return "effectd " + words + " --data " + hint.Quote(n.Dir)
}

// nodeEnvironment returns the variables that describe the user's machine or effectd (invariant L4).
func nodeEnvironment() []string {
	names := strings.Fields("HOME PATH USER LOGNAME SHELL DISPLAY LANG TZ TMPDIR SSL_CERT_FILE SSL_CERT_DIR AWS_EC2_METADATA_DISABLED EFFECTD_MARKS")
	return slices.DeleteFunc(child.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !slices.Contains(names, name) && !strings.HasPrefix(name, "XDG_") && !strings.HasPrefix(name, "EFFECTD_SECRET_") &&
			!workstation.ConcernsRootKey(variable)
	})
}

// dial opens a connection that ends with the node, whose successor has another address.
func (n Node) dial(user events.Principal) (*client.Client, error) {
	who, err := connect.Target{Data: n.Dir, As: string(events.ActorOf(home.DefaultTenant, user))}.Identity("")
	if err != nil {
		return nil, err
	}
	return who.DialOnce()
}

// asOperator calls f as the first of the default tenant's operators whose key is in the directory.
func (n Node) asOperator(f func(*client.Client) error) error {
	h, err := home.Open(n.Dir, "")
	if err != nil {
		return err
	}
	operator, err := connect.LocalOperator(h)
	if err != nil {
		return err
	}
	c, err := n.dial(operator)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(c)
}
