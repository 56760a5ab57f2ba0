package nodectl

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// SystemUser returns the user and the host that run this command, as in "ana@web-1".
func SystemUser() string {
	name := "uid " + strconv.Itoa(os.Getuid())
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	host, _ := os.Hostname()
	return name + "@" + cmp.Or(host, "unknown")
}

// A Change is one command's turn at editing and applying the configuration files. A failure to
// record its author only prints a warning, because it must not keep a user from being removed.
type Change struct {
	e    *cli.Env
	h    *home.Home
	by   events.Attribution
	lock *home.Lock // nil if the change is not attributed
}

// BeginChange waits for other commands' changes. Call it before editing a file, and then call End.
func BeginChange(e *cli.Env, h *home.Home, by events.Attribution) *Change {
	ctx, cancel := context.WithTimeout(e.Ctx, ReloadTimeout)
	defer cancel()
	lock, err := h.LockEdits(ctx)
	c := &Change{e, h, by, lock}
	c.warn(err)
	return c
}

// State attributes the edits to this command.
func (c *Change) State(edits ...home.Edit) {
	if c.lock != nil {
		c.warn(c.h.AddStatement(c.by, edits))
	}
}

// Defer keeps the statement for the start of the stopped node. Call it once the command has succeeded.
func (c *Change) Defer() {
	if c.lock != nil {
		c.warn(c.h.DeferStatement())
	}
}

// End lets the next command begin.
func (c *Change) End() {
	if c.lock != nil {
		_, _ = c.h.WithdrawStatement(), c.lock.Release() // without the lock, the statement is void
	}
}

func (c *Change) warn(err error) {
	if err != nil {
		c.e.Note("warning: the log may not record who made this change: %v", err)
	}
}

// RequestAsSystemUser is like [RequestChange], and attributes the change to [SystemUser].
func RequestAsSystemUser(e *cli.Env, h *home.Home, r home.Request) error {
	change := BeginChange(e, h, events.Attribution{By: SystemUser()})
	defer change.End()
	change.State(listRequestedEdits(h, r)...)
	_, err := RequestChange(e, h, r)
	if errors.Is(err, connect.ErrNotRunning) {
		change.Defer()
	}
	return err
}

func listRequestedEdits(h *home.Home, r home.Request) []home.Edit {
	var files []string
	for _, name := range r.Operations {
		files = append(files, filepath.Join(h.OperationsDir(), string(name)+".yaml"))
	}
	edits := listOperationEdits(files, r.Retire)
	if text, err := home.ReadPolicy(h.PolicyFile()); err == nil && events.DigestBytes(text) == r.Policy {
		edits = append(edits, home.PolicyEdit(text))
	}
	if users, err := h.Users(); err == nil && r.User != "" {
		edits = append(edits, home.UserEdit(users, r))
	}
	return edits
}

// ListAllEdits identifies everything that a reload loads, given the policy's text. It skips unreadable
// files, which the reload reports.
func ListAllEdits(h *home.Home, policy []byte) []home.Edit {
	files, _, _ := h.OperationFiles()
	retired, _ := h.Retired()
	edits := append(listOperationEdits(files, retired), home.PolicyEdit(policy))
	if users, err := h.Users(); err == nil {
		edits = append(edits, home.UserListEdit(users))
	}
	if settings, err := h.LoadConfig(); err == nil {
		edits = append(edits, home.LimitsEdit(settings))
	}
	return edits
}

func listOperationEdits(files []string, retired []home.Retired) (edits []home.Edit) {
	for _, file := range files {
		if text, err := home.ReadText(file); err == nil {
			edits = append(edits, home.OperationEdit(file, text))
		}
	}
	for _, r := range retired {
		edits = append(edits, home.RetirementEdit(r))
	}
	return edits
}
