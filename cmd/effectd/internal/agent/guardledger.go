package agent

import (
	"errors"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/local"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

func guardNode(e *cli.Env, dir string) local.Node {
	return local.Node{Dir: dir, Env: e.Getenv, Warn: e.Note, Apply: func(h *home.Home, r home.Request) error {
		return nodectl.RequestAsSystemUser(e, h, r)
	}}
}

// setUpGuardLedger prepares the guards' ledger. It returns an invitation unless an approver has a passkey.
func setUpGuardLedger(e *cli.Env, dir string) (invitation string, err error) {
	h, err := guardNode(e, dir).SetUp(e.Ctx)
	if err != nil {
		return "", err
	}
	users, err := h.Users()
	node, nodeErr := connect.Node(h)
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
		if err := e.Users.Add(e, dir, name, events.RoleApprover); err != nil {
			return "", err
		}
	}
	return e.Users.Invite(e, dir, name)
}
