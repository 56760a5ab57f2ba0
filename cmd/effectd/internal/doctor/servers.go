package doctor

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/natsconn"
)

// checkServers checks the external servers' account limits, permissions, sync settings and
// replicas. If the servers' URL or the ledger's key is missing, the check is skipped unless the
// user explicitly requested it.
func (doc *Doctor) checkServers(ctx context.Context, h *home.Home) (found []Diagnosis) {
	url, settings := doc.NATS, doc.Settings
	if node, err := connect.Node(h); err == nil && node.External && (url == "" || url == node.NATSURL) {
		url, settings = node.NATSURL, settings.Or(node.Settings())
	}
	key := cmp.Or(doc.NKey, connect.SeedFile(h, settings))
	requested := doc.Replicas || doc.NATS != "" || doc.NKey != "" || doc.Settings != natsconn.Settings{} || len(doc.Monitors) > 0
	if _, err := os.Stat(key); url == "" || err != nil {
		if requested {
			return []Diagnosis{newFaultDiagnosis("replicas", "the log replicas were not compared, because the NATS server "+
				"URL or the ledger's key file is missing", "add --nats URL --nkey FILE")}
		}
		return nil
	}
	o := embedded.Options{Data: doc.Data, Config: doc.Config, NATSURL: url, NKeyFile: key, NATS: settings, Logger: slog.New(slog.DiscardHandler)}
	report, err := offline.CheckServers(ctx, o, doc.Replicas)
	if report.Limits != nil {
		found = append(found, newFaultDiagnosis("account", report.Limits.Error(), offline.AccountRemedy))
	}
	if report.Compression != nil {
		found = append(found, newFaultDiagnosis("compression", report.Compression.Error(), ""))
	}
	if report.Outdated != nil {
		found = append(found, newWarningDiagnosis("servers", report.Outdated.Error(), "upgrade every NATS server, one at a time"))
	}
	unchecked := newWarningDiagnosis
	// With --replicas, failing to compare the replicas is a fault rather than a warning, because
	// users rely on the exit code to decide whether it is safe to restart a server.
	if doc.Replicas {
		unchecked = newFaultDiagnosis
	}
	// These checks do not need the log, and each reports why it could not be made.
	found = slices.Concat(found, checkPermissions(ctx, h, o), doc.checkSync(ctx, report.Replicas))
	if err != nil {
		return append(found, unchecked("replicas", "the log replicas were not compared: "+err.Error(), ""))
	}
	found = slices.Concat(found, describeErasing(ctx, h))
	var intact []string
	for _, r := range report.Replicas {
		switch {
		case r.Damage != "":
			found = append(found, newFaultDiagnosis("replicas", "the log replica on NATS server "+r.Server+" "+r.Damage, embedded.ReplicaRepairHint()))
		case !r.Checked:
			found = append(found, unchecked("replicas", "the log replica on NATS server "+r.Server+" was not compared, because the server is offline, "+
				"is catching up, or did not respond",
				"do not restart any other server until this check passes"))
		default:
			intact = append(intact, r.Server)
		}
	}
	switch servers := strings.Join(intact, ", "); {
	case servers == "":
		return found
	case report.Contents:
		return append(found, newOKDiagnosis("replicas", "read every log entry from the replicas on "+servers))
	default:
		return append(found, newOKDiagnosis("replicas", "the log's entry count is correct on "+servers+"; pass --replicas to read every entry as well"))
	}
}
