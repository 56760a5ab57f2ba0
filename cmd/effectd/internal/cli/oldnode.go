package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/semver"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// oldestRelease is the earliest version of a node on whose replies the commands can rely.
const oldestRelease = "0.10.0"

// versionTimeout bounds the wait for a node's version, so that an outage is reported by the command's own request.
const versionTimeout = 2 * time.Second

// upgradeCommands work with a node of any release, because its upgrade needs them.
var upgradeCommands = []string{"ledger status", "ledger upgrade"}

// refuseOldNode returns an error if the commands do not support one of the nodes.
func (e *Env) refuseOldNode(who connect.Identity, l *client.Client) error {
	isUpgradeCommand := e.Command != nil && slices.Contains(upgradeCommands, e.Command.Path())
	if isUpgradeCommand || isServedByThisRelease(who) {
		return nil
	}
	ctx, cancel := context.WithTimeout(e.Ctx, versionTimeout)
	defer cancel()
	status, err := l.Status(ctx)
	if err != nil {
		return nil //nolint:nilerr // a command may wait for a node, or queue a request without one
	}
	// Any node of a cluster may answer the command's requests.
	for _, node := range append(status.Nodes, wire.NodeStatus{Program: status.Program}) {
		if version := "v" + strings.TrimPrefix(node.Program, "effectd/"); semver.IsValid(version) && semver.Compare(version, "v"+oldestRelease) < 0 {
			return clierr.Hint(wire.NewError(wire.Unsupported, fmt.Sprintf("a node runs %s, but this program needs %s or later, so nothing was done",
				node.Program, oldestRelease)), "upgrade the node, or run the command with the node's own version")
		}
	}
	return nil
}

// isServedByThisRelease saves the request if the data directory's node is the ledger's only one.
func isServedByThisRelease(who connect.Identity) bool {
	if who.Dir == "" {
		return false
	}
	node, err := nodefile.Read(who.Dir)
	return err == nil && !node.External && node.Program == site.Program
}
