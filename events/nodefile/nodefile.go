// Package nodefile reads and writes node.json, which a running node keeps in its data directory.
// The file tells local commands and clients how to connect to the node, and records the result of
// the most recent configuration reload.
package nodefile

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

// Name is the name of the file in a data directory.
const Name = "node.json"

// Info is the content of node.json.
type Info struct {
	NATSURL  string `json:"nats_url"`
	Console  string `json:"console_url,omitzero"`       // public URL of the console
	LocalURL string `json:"console_local_url,omitzero"` // URL of the console on this machine
	PID      int    `json:"pid"`
	Program  string `json:"program,omitzero"` // as in [wire.Status]
	LedgerID string `json:"ledger_id"`
	Config   string `json:"config"`               // configuration directory
	Data     string `json:"data"`                 // data directory, used to detect copies
	Waits    bool   `json:"waits,omitzero"`       // awaiting `ledger confirm-place`
	Standby  bool   `json:"standby,omitzero"`     // the node was a standby when it wrote the file
	External bool   `json:"external,omitzero"`    // the node uses an external NATS server
	TLSCA    string `json:"tls_ca,omitzero"`      // CA file for the external server
	TLSCert  string `json:"tls_cert,omitzero"`    // the embedded server's certificate, as PEM
	TLSName  string `json:"tls_name,omitzero"`    // host name in TLSCert
	Secrets  string `json:"credentials,omitzero"` // the service manager's credentials directory
	Restored bool   `json:"restored,omitzero"`    // awaiting `ledger confirm-place --take-backup`
	// Cause, Reason and Remedy are set while the node does not write, as in [wire.Status].
	Cause  wire.Cause `json:"cause,omitzero"`
	Reason string     `json:"reason,omitzero"`
	Remedy string     `json:"remedy,omitzero"`
	// TakesRequests is true if SIGUSR1 makes the node apply queued requests without a reload.
	TakesRequests bool `json:"takes_requests,omitzero"`
	// Watch is true if the node applies its configuration directory by revision.
	Watch bool `json:"watch,omitzero"`
	// KeyWithheld explains why a rotated key is not in use yet.
	KeyWithheld string `json:"key_withheld,omitzero"`
	// Passkeys maps each user to their registered passkeys. Users without passkeys are omitted.
	Passkeys map[events.Actor][]events.Passkey `json:"passkeys,omitempty"`
	// Tokens lists the bearer tokens of all users.
	Tokens []events.Token `json:"tokens,omitempty"`
	APIURL string         `json:"api_url,omitzero"` // base URL of the HTTP API
	// WebCert is the certificate of the HTTP listeners, as PEM, if the NATS server is external.
	WebCert string `json:"web_cert,omitzero"`
	// The following fields are set only if the node connects to an external NATS server. Creds,
	// ClientCert and ClientKey are file paths.
	Creds      string `json:"nats_creds,omitzero"` // if set, users need a credentials file too
	ClientCert string `json:"tls_client_cert,omitzero"`
	ClientKey  string `json:"tls_client_key,omitzero"`
	JSDomain   string `json:"js_domain,omitzero"`
	// NKeyFile is the path of the ledger's seed, unless that is in Creds. LedgerKey is the public key
	// that the file had when the node started.
	NKeyFile  string `json:"nkey_file,omitzero"`
	LedgerKey string `json:"ledger_key,omitzero"`
	Reload
}

// Settings returns the settings with which the node connects to an external server.
func (i Info) Settings() natsconn.Settings {
	return natsconn.Settings{Creds: i.Creds, CA: i.TLSCA, Cert: i.ClientCert, Key: i.ClientKey, Domain: i.JSDomain}
}

// Reload is the result of the node's most recent configuration load.
type Reload struct {
	Reloads        int64         `json:"reloads"`          // number of reloads since startup
	Refused        string        `json:"refused,omitzero"` // why the reload was rejected
	Later          []string      `json:"later,omitempty"`  // changed settings that need a restart
	UsersSHA256    events.Digest `json:"users_sha256"`     // digest of the loaded user list
	PolicySHA256   events.Digest `json:"policy_sha256"`    // digest of the loaded policy
	PolicyRevision int64         `json:"policy_revision"`  // policy revision in the log
	UsersRevision  int64         `json:"users_revision"`   // user list revision in the log
	LimitsRevision int64         `json:"limits_revision"`  // limits revision in the log
	RetiredSHA256  events.Digest `json:"retired_sha256"`   // digest of retired operation versions

	// AlsoChanged contains "limits" if the reload recorded new limits in the log, and "users" if it
	// recorded a new user list.
	AlsoChanged []string `json:"also_changed,omitempty"`
	// Loaded describes each change that the reload recorded in the log.
	Loaded []string `json:"loaded,omitempty"`
	// Warnings lists possible mistakes in the operation versions that the reload registered.
	Warnings []string `json:"warnings,omitempty"`
	// Unapplied describes each operation whose rules in force are not those of its files after the reload.
	Unapplied []string `json:"unapplied,omitempty"`
	// RequestResults lists the results of the most recent requests, oldest first.
	RequestResults []RequestResult `json:"request_results,omitempty"`
	// IgnoredQuorums explains why the policy's @approvals and @approvers annotations are not enforced.
	IgnoredQuorums string `json:"ignored_quorums,omitzero"`
	// TokenResults lists the results of the most recent token changes, oldest first.
	TokenResults []TokenResult `json:"token_results,omitempty"`
}

// A RequestResult is the result of a command's request to change one thing without a reload.
type RequestResult struct {
	ID      string `json:"id"`
	Refused string `json:"refused,omitzero"` // empty if the request was applied
}

// A TokenResult is the result of adding or revoking a token.
type TokenResult struct {
	ID      string      `json:"id"`
	Remove  bool        `json:"remove,omitzero"`
	Reload  int64       `json:"reload"`           // number of reloads completed before this change
	Refusal *wire.Error `json:"refusal,omitzero"` // nil if the change was recorded in the log
}

// A CopyError is returned by [Read] when node.json was written in a different data directory and
// then copied along with that directory.
type CopyError struct {
	Original string // the directory of the node that wrote the file
}

func (e *CopyError) Error() string { return "the directory is a copy of " + e.Original }

// Is makes a CopyError match [os.ErrNotExist], because no node has written node.json in the copied
// directory.
func (e *CopyError) Is(target error) bool { return target == os.ErrNotExist }

// Read reads node.json in dir. The error matches [os.ErrNotExist] if no node has written the file
// in that directory. The file remains after a node is killed, so a successful read does not prove
// that the node is running.
func Read(dir string) (Info, error) {
	text, err := os.ReadFile(filepath.Join(dir, Name))
	if err != nil {
		return Info{}, err
	}
	var info Info
	if err := json.Unmarshal(text, &info); err != nil {
		return Info{}, fmt.Errorf("parse %s: %w", filepath.Join(dir, Name), err)
	}
	// If info.Data does not exist, do not assume that dir is a copy. The node may see the same
	// directory under a different path, for example when it runs in a container.
	if original, err := os.Stat(info.Data); err == nil {
		if own, err := os.Stat(dir); err == nil && !os.SameFile(original, own) {
			return Info{}, &CopyError{Original: info.Data}
		}
	}
	return info, nil
}

// Write replaces node.json in dir.
func Write(dir string, info Info) error {
	text, err := json.Marshal(info)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, Name), append(text, '\n'), 0o600)
}

// TLS returns the TLS configuration for verifying the node's NATS server and presenting the node's
// client certificate. It returns nil if node.json does not specify a certificate.
func (i Info) TLS() (*tls.Config, error) {
	c, err := i.newTLSConfigWithRoots()
	if err == nil && i.ClientCert != "" {
		c = cmp.Or(c, &tls.Config{MinVersion: tls.VersionTLS12})
		c.GetClientCertificate = i.Settings().ClientCertificate
	}
	return c, err
}

func (i Info) newTLSConfigWithRoots() (*tls.Config, error) {
	certificates := []byte(i.TLSCert)
	if i.TLSCert == "" && i.TLSCA != "" {
		var err error
		if certificates, err = os.ReadFile(i.TLSCA); err != nil {
			return nil, err
		}
	}
	if len(certificates) == 0 {
		return nil, nil
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(certificates) {
		return nil, errors.New(Name + " does not specify a valid PEM certificate")
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, ServerName: i.TLSName}, nil
}
