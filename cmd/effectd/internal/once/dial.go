package once

import (
	"errors"
	"fmt"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
)

// Dial returns a producer's client that survives a restart of the node. Unless the user has chosen
// t.Data, a directory of that name is also looked for in the parent directories.
func Dial(t connect.Target, isDataChosen bool) (*client.Client, error) {
	if nearest := dev.Nearest(t.Data); !isDataChosen && !t.IsRemote() && nearest != t.Data {
		if !dev.IsOwn(nearest) {
			return nil, clierr.Hint(fmt.Errorf("%s belongs to another user", nearest), clierr.SpecifyDirectory)
		}
		t.Data = nearest
	}
	if !t.IsRemote() && t.As == "" {
		t.API = preferToken(t.Data, t.API)
	}
	who, err := t.Identity(events.RoleProducer)
	if errors.Is(err, home.ErrNotLedger) {
		err = fmt.Errorf("%w: there is no ledger in %s", client.ErrUnreachable, t.Data)
	}
	switch {
	case errors.Is(err, client.ErrUnreachable), errors.Is(err, connect.ErrNotRunning):
		return nil, clierr.Hint(err, "start a node with effectd dev, or set EFFECTD_URL and EFFECTD_TOKEN")
	case err != nil:
		return nil, err
	}
	return who.DialPersistently(func(error) {}) // the first request reports an absent node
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
