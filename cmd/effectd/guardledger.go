package main

import (
	"github.com/effectd/effectd/cmd/effectd/internal/guard/local"
	"github.com/effectd/effectd/embedded/home"
)

func guardNode(e *env, dir string) local.Node {
	return local.Node{Dir: dir, Env: e.Getenv, Warn: e.Note, Apply: func(h *home.Home, r home.Request) error {
		_, err := RequestChange(e, h, r)
		return err
	}}
}

// setUpGuardLedger prepares the guards' ledger. It returns an invitation unless an approver has a passkey.
func setUpGuardLedger(e *env, dir string) (invitation string, err error) {
	h, err := guardNode(e, dir).SetUp(e.Ctx)
	if err != nil {
		return "", err
	}
	return (&agentLedger{e: e, dir: dir, home: h}).inviteApprover()
}
