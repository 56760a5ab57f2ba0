package agent

import (
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/local"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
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
	return (&agentLedger{e: e, dir: dir, home: h}).inviteApprover()
}
