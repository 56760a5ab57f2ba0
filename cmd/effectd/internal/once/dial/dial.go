// Package dial connects `effectd once`, and the calls nested in its program, to a ledger.
package dial

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
)

// Environ returns this process's environment, changed so that nested calls use t's ledger. No variable
// can name a NATS server.
func Environ(t connect.Target) []string {
	without := func(name string) []string {
		return slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
	}
	switch {
	case !t.IsRemote():
		return append(without("EFFECTD_URL"), "EFFECTD_DATA="+t.Data)
	case t.NATS != "", t.API.URL == os.Getenv("EFFECTD_URL"):
		return os.Environ()
	case t.API.TokenFile != "": // the variable's token may be for another ledger
		return append(without("EFFECTD_TOKEN"), "EFFECTD_URL="+t.API.URL)
	}
	return append(os.Environ(), "EFFECTD_URL="+t.API.URL)
}

// Producer returns a producer's client that survives a restart of the node. It fails if a local node is
// not running, whereas the call waits for a remote one.
func Producer(t connect.Target) (*client.Client, error) {
	const startNode = "start a node with effectd dev, or set EFFECTD_URL and EFFECTD_TOKEN"
	isLocal := !t.IsRemote()
	if isLocal && t.As == "" {
		t.API = preferToken(t.Data, t.API)
	}
	who, err := t.Identity(events.RoleProducer)
	switch {
	case errors.Is(err, home.ErrNotLedger):
		return nil, clierr.Hint(fmt.Errorf("%w: there is no ledger in %s", client.ErrUnreachable, t.Data),
			"select an existing ledger with --data or EFFECTD_DATA, or with EFFECTD_URL and EFFECTD_TOKEN; "+
				"to create a new one, in which every key runs again, run: effectd dev")
	case errors.Is(err, client.ErrUnreachable), errors.Is(err, connect.ErrNotRunning):
		return nil, clierr.Hint(err, startNode)
	case err != nil:
		return nil, err
	}
	isAbsent := isKilled(t.API)
	l, err := who.DialPersistently(func(error) { isAbsent = true })
	if err == nil && isLocal && isAbsent {
		l.Close()
		return nil, clierr.Hint(fmt.Errorf("%w: no node is running on %s", client.ErrUnreachable, t.Data), startNode)
	}
	return l, err
}

// preferToken selects the local node's HTTP API if there is a token, so that the command acts as the
// same user as the libraries. The token is read only once, so a new ledger in dir rejects the call.
func preferToken(dir string, api connect.API) connect.API {
	if api.Token == "" {
		text, _ := os.ReadFile(dev.TokenFile(dir)) // without it, the producer's key is used
		api.Token = string(text)
	}
	if node, err := nodefile.Read(dir); err == nil && node.APIURL != "" && api.Token != "" {
		api.URL, api.Data = connect.LocalAPIURL(node), dir
	}
	return api
}

// isKilled reports whether the local node that api selects has left its file behind.
func isKilled(api connect.API) bool {
	if api.Data == "" {
		return false
	}
	node, err := nodefile.Read(api.Data)
	return err == nil && errors.Is(syscall.Kill(node.PID, 0), syscall.ESRCH)
}
