package embedded

import (
	"os"
	"path/filepath"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// announcement is node.json: where the node of a data directory is reached, and
// what became of its last reload.
type announcement struct {
	NATSURL  string `json:"nats_url"`
	Console  string `json:"console_url,omitzero"`
	LocalURL string `json:"console_local_url,omitzero"` // of the console, for commands of this machine
	PID      int    `json:"pid"`
	LedgerID string `json:"ledger_id"`
	Config   string `json:"config"`               // directory of the owner's files
	Data     string `json:"data"`                 // the directory, for a copy that has this file
	Waits    bool   `json:"waits,omitzero"`       // the owner has to confirm the place of the ledger first
	External bool   `json:"external,omitzero"`    // the NATS server is not the node's own
	TLSCA    string `json:"tls_ca,omitzero"`      // file with what to trust of an external server
	TLSCert  string `json:"tls_cert,omitzero"`    // the node's own certificate, PEM
	TLSName  string `json:"tls_name,omitzero"`    // the host that the certificate is for
	Secrets  string `json:"credentials,omitzero"` // directory of what the service manager has handed to the node
	// Passkeys are those of the users who have some.
	Passkeys map[events.Actor][]events.Passkey `json:"passkeys,omitempty"`
	reload
}

// reload is the last loading of the owner's files, the first at start.
type reload struct {
	Reloads        int64         `json:"reloads"`          // since the start
	Refused        string        `json:"refused,omitzero"` // why the last one was refused
	Later          []string      `json:"later,omitempty"`  // settings that have changed, and hold from the next start on
	UsersSHA256    events.Digest `json:"users_sha256"`     // of the table as the last one found it
	PolicySHA256   events.Digest `json:"policy_sha256"`    // of the file as the last one found it
	PolicyRevision int64         `json:"policy_revision"`  // of the rules
	UsersRevision  int64         `json:"users_revision"`   // of the rules
	LimitsRevision int64         `json:"limits_revision"`  // of the rules
	RetiredSHA256  events.Digest `json:"retired_sha256"`   // of the retired versions as the last one found them

	// AlsoChanged is what the last one has changed in the log beside policy and operations: "limits", "users".
	AlsoChanged []string `json:"also_changed,omitempty"`
}

func (n *directory) announcementFile() string { return filepath.Join(n.home.Dir(), "node.json") }

// announceAtStart is [ownerFiles.announce] for a node that serves from now on.
func (n *ownerFiles) announceAtStart() error {
	n.loading.Lock()
	defer n.loading.Unlock()
	return n.announce()
}

// announce tells the commands of this machine where the node is. The caller holds
// loading.
func (n *ownerFiles) announce() error {
	state := n.ledger.State()
	_, _, n.reload.PolicyRevision = state.Policy()
	n.reload.UsersRevision, n.reload.LimitsRevision = state.AccessRevision(), state.Head().LimitsRevision
	a := announcement{NATSURL: n.connections.url, Console: n.consoleURL, LocalURL: n.consoleAt, PID: os.Getpid(), LedgerID: string(n.home.LedgerID()), Config: n.opts.Config, Data: n.home.Dir(), Waits: n.waits,
		External: n.connections.server == nil, Secrets: os.Getenv(home.CredentialsEnv), Passkeys: passkeys(state), reload: n.reload}
	if a.External {
		a.TLSCA = n.config.TLS.CA
	}
	if n.connections.listener != nil {
		own := n.connections.listener.now.Load()
		a.TLSCert, a.TLSName = own.PEM(), own.Name
	}
	n.announcing.Lock()
	defer n.announcing.Unlock()
	if n.gone {
		return nil
	}
	text, err := json.Marshal(a)
	if err != nil {
		return err
	}
	temporary := n.announcementFile() + ".tmp"
	if err := os.WriteFile(temporary, append(text, '\n'), 0o600); err != nil {
		return err
	}
	return os.Rename(temporary, n.announcementFile())
}
