package main

import (
	"errors"
	"os"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/guard/local"
	"github.com/effectd/effectd/cmd/effectd/internal/workstation"
	"github.com/effectd/effectd/embedded/home"
)

func (e *env) guardNode(dir string) local.Node {
	return local.Node{Dir: dir, Env: e.getenv, Warn: e.note, Apply: func(h *home.Home, r home.Request) error {
		_, err := e.requestChange(h, r)
		return err
	}}
}

// setUpGuardLedger prepares the guards' ledger. It returns an invitation unless an approver has a passkey.
func (e *env) setUpGuardLedger(dir string) (invitation string, err error) {
	h, err := e.guardNode(dir).SetUp(e.ctx)
	if err != nil {
		return "", err
	}
	return (&agentLedger{e: e, dir: dir, home: h}).inviteApprover()
}

// stateLedgerCommands are the commands that an agent's owner needs from any folder.
var stateLedgerCommands = []string{"pending", "approve", "deny", "list", "console", "get", "history", "doctor"}

// preferStateLedger selects the ledger of `guard` and `wrap`, if no other is named or present.
func (f *dataDirFlag) preferStateLedger(e *env) {
	if !slices.Contains(stateLedgerCommands, e.command.Path()) || e.hasDataFlag() || e.isRemote() {
		return
	}
	if _, err := os.Lstat(f.Data); !errors.Is(err, os.ErrNotExist) {
		return
	}
	for _, flag := range e.command.Flags {
		if flag.Name != "data" {
			continue
		}
		if dir := e.findStateLedger(); dir != "" {
			f.Data, e.connectionFlags = dir, append(e.connectionFlags, flag) // hints name the directory
			e.shareStateLedger(dir)
		}
	}
}

// shareStateLedger lets guards that lack this command's variables find its ledger and desktop.
func (e *env) shareStateLedger(dir string) {
	env := workstation.Env(e.getenv)
	_, _ = env.RecordLedger(dir), env.RecordDesktop(dir) // a guard's set-up reports these errors
	if other := env.OtherLedger(dir); other != "" {
		e.note("note: guards that start without XDG_STATE_HOME use another ledger; to see their calls, pass --data %s", shellQuote(other))
	}
}
