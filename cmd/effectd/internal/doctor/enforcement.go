package doctor

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/eventlog"
)

// importsCheck fails if users cannot reach the ledger through one of its servers.
const importsCheck = "imports"

// checkPermissions checks that the external NATS servers enforce each user's permissions. Its
// diagnosis also lists the parts of the server configuration that a client cannot verify.
func checkPermissions(ctx context.Context, h *home.Home, o embedded.Options) (found []Diagnosis) {
	const check = "permissions"
	users, _ := h.Users() // checkUsers reports any error
	next := nextStep{"regenerate the configuration with ", hint.New("nats-config", ""), ", and load it on every NATS server"}
	if o.NATS.Creds != "" {
		next = nextStep{"revoke any JWT whose permissions differ from those defined by the ledger, run the script printed by \"",
			hint.New("nats-config", "--nsc"), "\", and then push both NATS accounts"}
	}
	r, err := offline.CheckPermissions(ctx, o)
	if errors.Is(err, offline.ErrCrossAccountAPI) {
		found, err = append(found, newFaultDiagnosis("replies", err.Error(), remedyForCrossAccountAPI(o)...)), nil
	}
	for _, excess := range r.Excess {
		found = append(found, newFaultDiagnosis(check, "the NATS server does not enforce the ledger's permissions: "+excess, next...))
	}
	for _, failure := range r.Failed {
		found = append(found, newWarningDiagnosis(check, "not checked: "+failure, next...))
	}
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		if o.NATS.Creds == "" {
			next = append(nextStep{"reload each such server once more, or restart it, because before nats-server 2.15.4, the reload that adds an account does not " +
				"activate its imports; if that does not help, "}, next...)
		}
		return append(found, newFaultDiagnosis(importsCheck, err.Error(), next...))
	case err != nil:
		return append(found, newWarningDiagnosis(check, "not checked: "+err.Error(), ""))
	case h.Joined() && !slices.ContainsFunc(users, func(u events.User) bool { return h.SeedFile(u) != "" }):
		return append(found, newOKDiagnosis(check, "not checked here, because this directory has no user's key"))
	case len(r.Excess) > 0:
		return found
	case r.Checked == 0:
		return append(found, newWarningDiagnosis(check, "not checked: could not connect with any of the keys in "+h.KeysDir(), ""))
	}
	return append(found, newOKDiagnosis(check, fmt.Sprintf("%d of %d users are outside the log's account. The server denied them access to the log's subject and to a sample of another "+
		"user's subjects. This check runs as a client, so it cannot cover other subjects, other servers, other keys accepted by the accounts, or exports to other accounts", r.Checked, r.Users)))
}

// remedyForCrossAccountAPI moves the connection that serves the API to the users' account.
func remedyForCrossAccountAPI(o embedded.Options) nextStep {
	const first = "once every node runs 0.11.0 or later, "
	if o.NATS.Creds == "" {
		return nextStep{first + "regenerate the configuration with ", hint.New("nats-config", ""),
			" and the flags that you used before, and reload all NATS servers together"}
	}
	return nextStep{first + "run the script printed by \"", hint.New("nats-config", "--nsc"), "\" with the flags that you used before, " +
		"copy ledger.creds to every node, push both NATS accounts, and restart the servers one at a time"}
}

// checkSync checks that the servers sync every write to persistent storage. These settings are
// exposed only by the servers' monitoring endpoints.
func (doc *Doctor) checkSync(ctx context.Context, replicas []eventlog.Replica) (found []Diagnosis) {
	const check, askMonitor = "sync", "pass the monitoring address of each server with --nats-monitor URL"
	if len(doc.Monitors) == 0 {
		return []Diagnosis{newWarningDiagnosis(check, "not checked: a client cannot tell whether the NATS servers are configured with "+
			"\"sync_interval: always\" and a store_dir on persistent storage", askMonitor)}
	}
	var seen, syncing []string
	for _, address := range doc.Monitors {
		name, store, err := fetchStoreSettings(ctx, address)
		switch {
		case err != nil:
			found = append(found, newWarningDiagnosis(check, "not checked: "+err.Error(), askMonitor))
			continue
		case store.SyncAlways:
			syncing = append(syncing, name)
		default:
			found = append(found, newFaultDiagnosis(check, "the NATS server "+name+" does not sync every write to disk, so acknowledged entries can be lost in a power failure",
				"set \"jetstream { sync_interval: always }\" in the server's configuration, and restart the server"))
		}
		if store.isTemporary() {
			found = append(found, newFaultDiagnosis("store", "the NATS server "+name+" stores its streams in the temporary directory "+store.Dir+", so a restart can lose the log",
				"move that directory to a persistent disk while the server is stopped, and set store_dir; a second \"jetstream\" block replaces the first, "+
					"so add effectd to an existing configuration with ", hint.New("nats-config", "--accounts-only")))
		}
		found = append(found, checkGlobalAccount(ctx, address, name)...)
		seen = append(seen, name)
	}
	for _, r := range replicas {
		if r.Server != "" && !slices.Contains(seen, r.Server) {
			found = append(found, newWarningDiagnosis(check, "not checked: no monitoring data for the NATS server "+r.Server+", which stores the log", askMonitor))
		}
	}
	if len(syncing) > 0 {
		found = append(found, newOKDiagnosis(check, "every write is synced on "+strings.Join(syncing, ", ")))
	}
	return found
}

// storeSettings are the settings of a server's JetStream store.
type storeSettings struct {
	SyncAlways bool   `json:"sync_always"`
	Dir        string `json:"store_dir"`
}

// isTemporary recognizes the directory of a server without store_dir, which is nats/jetstream in the
// temporary directory of its machine.
func (s storeSettings) isTemporary() bool {
	parent, isDefault := strings.CutSuffix(s.Dir, "/nats/jetstream")
	return isDefault && slices.ContainsFunc([]string{"/tmp/", "/var/tmp/", filepath.Clean(os.TempDir()) + "/"}, func(temp string) bool { return strings.HasPrefix(parent+"/", temp) })
}

// fetchStoreSettings queries a server's monitoring endpoint, and also returns the server's name.
func fetchStoreSettings(ctx context.Context, address string) (name string, store *storeSettings, err error) {
	var varz struct {
		Name      string `json:"server_name"`
		JetStream struct {
			Config *storeSettings `json:"config"`
		} `json:"jetstream"`
	}
	err = fetchMonitoring(ctx, address, "/varz", &varz, func() bool { return varz.JetStream.Config != nil })
	return varz.Name, varz.JetStream.Config, err
}

// fetchMonitoring decodes a page of a server's monitoring endpoint into v, which must then be
// complete.
func fetchMonitoring(ctx context.Context, address, page string, v any, isComplete func() bool) error {
	at, err := url.Parse(strings.TrimSuffix(strings.TrimRight(address, "/"), "/varz") + page)
	if err != nil || at.Scheme != "http" && at.Scheme != "https" {
		return errors.New("a monitoring address must be an http:// or https:// URL")
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), http.NoBody)
	if err != nil {
		return err
	}
	request.Close = true
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if err := json.UnmarshalRead(io.LimitReader(resp.Body, 16<<20), v); err != nil || !isComplete() {
		return fmt.Errorf("%s does not appear to be the monitoring endpoint of a NATS server with JetStream (HTTP status %d)", at.Redacted(), resp.StatusCode)
	}
	return nil
}
