package local

import (
	"context"
	"net/http"
	"os/exec"
	"syscall"
	"time"

	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// summonWait limits the wait for the console's answer, and for the failure of a browser's start.
const summonWait = time.Second

// An Approver implements guard.Approver for the person at this machine.
type Approver struct {
	Node
	Opener string // the program that opens a link, or "" if there is no desktop
}

// Summon implements guard.Approver.
func (a Approver) Summon(ctx context.Context, x wire.Effect) bool {
	info, err := nodefile.Read(a.Dir)
	if err != nil || info.Console == "" {
		return false
	}
	trust, _ := info.TLS() // without it, no tab is found
	c := &http.Client{Timeout: summonWait, Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	return console.IsShowingApprovals(ctx, c, info.LocalURL) || a.open(info.Console+console.ApprovalPath(x.EffectID))
}

// open reports whether a browser seems to show the link. An opener may run for as long as its browser.
func (a Approver) open(link string) bool {
	cmd := exec.Command(a.Opener, link)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // the browser outlives the client
	if a.Opener == "" || cmd.Start() != nil {
		return false
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case err := <-exited:
		return err == nil
	case <-time.After(summonWait):
		return true
	}
}

// Directions implements guard.Approver. They contain no invitation, because the agent could use it.
func (a Approver) Directions(x wire.Effect) string {
	info, err := nodefile.Read(a.Dir)
	switch {
	case err != nil || info.Console == "":
		return "Review the effect " + string(x.EffectID) + " in a terminal: " + a.command("pending")
	case len(info.Passkeys) == 0:
		return info.Console + console.ApprovalPath(x.EffectID) + "\nThat page needs a passkey. To register one, the user runs: " + a.command("user invite approver") +
			"\nThe user can also review the call in their own terminal: " + a.command("pending")
	}
	return info.Console + console.ApprovalPath(x.EffectID)
}
