package embedded

import (
	"os"
	"path/filepath"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/keys"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/listener"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

// announcer writes node.json, which tells local commands how to reach the node.
type announcer struct {
	dir         *site.Directory
	connections *site.Connections
	ledger      *leadership.Authority
	keyring     *keys.Keeper
	listeners   *listener.Set // started before node.json is first written
	waits       bool          // the node has started without the owner's confirmation

	mu      sync.Mutex
	info    *nodefile.Info // nil until node.json is first written
	verdict trust.Verdict
}

// writeNodeFile writes node.json with the result of the last reload.
func (a *announcer) writeNodeFile(last nodefile.Reload) error {
	d, state := a.dir, a.ledger.State()
	_, _, last.PolicyRevision = state.Policy()
	last.UsersRevision, last.LimitsRevision = state.AccessRevision(), state.Head().LimitsRevision
	info := nodefile.Info{NATSURL: a.connections.URL, Console: a.listeners.ConsoleURL, LocalURL: a.listeners.LocalConsoleURL,
		PID: os.Getpid(), LedgerID: string(d.Home.LedgerID()), Config: d.Options.Config, Data: d.Home.Dir(), Waits: a.waits,
		External: a.connections.IsShared(), Standby: !a.ledger.HasWriter(),
		Secrets: os.Getenv(home.CredentialsEnv), Passkeys: passkeysByUser(state), Tokens: state.Tokens(), APIURL: a.listeners.APIURL, Reload: last}
	info.Restored, info.KeyWithheld = d.Config.IsRestored(), a.keyring.WithheldReason()
	info.TakesRequests, info.Watch = true, d.Options.Watch
	if info.External {
		s := a.connections.Settings
		info.TLSCA, info.Creds, info.ClientCert, info.ClientKey, info.JSDomain = s.CA, s.Creds, s.Cert, s.Key, s.Domain
		info.LedgerKey = a.connections.PublicKey
		if file, err := filepath.Abs(d.Options.NKeyFile); err == nil && file != s.Creds {
			info.NKeyFile = file
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.info = &info
	return a.write()
}

// publishVerdict adds the verdict to node.json, for the commands that run beside the node.
func (a *announcer) publishVerdict(v trust.Verdict) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.verdict = v
	if a.info == nil {
		return
	}
	if err := a.write(); err != nil {
		a.dir.Options.Logger.Error("cannot update node.json, so stop the node before you repair it", "error", err)
	}
	a.dir.Options.Logger.Warn("the node does not write", "cause", v.Cause, "reason", v.Reason)
}

// publishCertificate adds a renewed certificate to node.json, because local commands trust only that one.
func (a *announcer) publishCertificate() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.info == nil {
		return
	}
	if err := a.write(); err != nil {
		a.dir.Options.Logger.Error("cannot add the renewed certificate to node.json, so commands need --tls-ca until the next reload", "error", err)
	}
}

func (a *announcer) write() error {
	switch cert := a.listeners.Certificate(); {
	case cert == nil:
	case a.info.External:
		a.info.WebCert = cert.Current.Load().PEM()
	default:
		own := cert.Current.Load()
		a.info.TLSCert, a.info.TLSName = own.PEM(), own.Name
		if next := cert.Next.Load(); next != nil {
			a.info.TLSCert += next.PEM()
		}
	}
	a.info.Cause, a.info.Reason, a.info.Remedy = a.verdict.Cause, a.verdict.Reason, a.verdict.Remedy
	return a.dir.WriteNodeFile(*a.info)
}

// passkeysByUser returns the passkeys of every user. They are written to node.json so that local
// commands can read them.
func passkeysByUser(s *aggregate.State) map[events.Actor][]events.Passkey {
	all := map[events.Actor][]events.Passkey{}
	for _, u := range s.Users() {
		if has := s.Passkeys(u); len(has) > 0 {
			all[events.ActorOf(u.Tenant, u.Principal)] = has
		}
	}
	return all
}
