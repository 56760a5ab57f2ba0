package nodefile

import (
	tls "crypto/tls"
	events "github.com/effectd/effectd/events"
	natsconn "github.com/effectd/effectd/events/natsconn"
	wire "github.com/effectd/effectd/events/wire"
)

type CopyError struct {
	Original string
}

func (*CopyError) Error() string        { panic(0) }
func (*CopyError) Is(target error) bool { panic(0) }

type Info struct {
	NATSURL       string                            `json:"nats_url"`
	Console       string                            `json:"console_url,omitzero"`
	LocalURL      string                            `json:"console_local_url,omitzero"`
	PID           int                               `json:"pid"`
	LedgerID      string                            `json:"ledger_id"`
	Config        string                            `json:"config"`
	Data          string                            `json:"data"`
	Waits         bool                              `json:"waits,omitzero"`
	Standby       bool                              `json:"standby,omitzero"`
	External      bool                              `json:"external,omitzero"`
	TLSCA         string                            `json:"tls_ca,omitzero"`
	TLSCert       string                            `json:"tls_cert,omitzero"`
	TLSName       string                            `json:"tls_name,omitzero"`
	Secrets       string                            `json:"credentials,omitzero"`
	Restored      bool                              `json:"restored,omitzero"`
	Cause         wire.Cause                        `json:"cause,omitzero"`
	Reason        string                            `json:"reason,omitzero"`
	Remedy        string                            `json:"remedy,omitzero"`
	TakesRequests bool                              `json:"takes_requests,omitzero"`
	Watch         bool                              `json:"watch,omitzero"`
	KeyWithheld   string                            `json:"key_withheld,omitzero"`
	Passkeys      map[events.Actor][]events.Passkey `json:"passkeys,omitempty"`
	Tokens        []events.Token                    `json:"tokens,omitempty"`
	APIURL        string                            `json:"api_url,omitzero"`
	Creds         string                            `json:"nats_creds,omitzero"`
	ClientCert    string                            `json:"tls_client_cert,omitzero"`
	ClientKey     string                            `json:"tls_client_key,omitzero"`
	JSDomain      string                            `json:"js_domain,omitzero"`
	NKeyFile      string                            `json:"nkey_file,omitzero"`
	LedgerKey     string                            `json:"ledger_key,omitzero"`
	Reload
}

func (Info) Settings() natsconn.Settings { panic(0) }
func (Info) TLS() (*tls.Config, error)   { panic(0) }

const Name = "node.json"

func Read(dir string) (Info, error) { panic(0) }

type Reload struct {
	Reloads        int64           `json:"reloads"`
	Refused        string          `json:"refused,omitzero"`
	Later          []string        `json:"later,omitempty"`
	UsersSHA256    events.Digest   `json:"users_sha256"`
	PolicySHA256   events.Digest   `json:"policy_sha256"`
	PolicyRevision int64           `json:"policy_revision"`
	UsersRevision  int64           `json:"users_revision"`
	LimitsRevision int64           `json:"limits_revision"`
	RetiredSHA256  events.Digest   `json:"retired_sha256"`
	AlsoChanged    []string        `json:"also_changed,omitempty"`
	Loaded         []string        `json:"loaded,omitempty"`
	Warnings       []string        `json:"warnings,omitempty"`
	RequestResults []RequestResult `json:"request_results,omitempty"`
	IgnoredQuorums string          `json:"ignored_quorums,omitzero"`
	TokenResults   []TokenResult   `json:"token_results,omitempty"`
}

type RequestResult struct {
	ID      string `json:"id"`
	Refused string `json:"refused,omitzero"`
}

type TokenResult struct {
	ID      string      `json:"id"`
	Remove  bool        `json:"remove,omitzero"`
	Reload  int64       `json:"reload"`
	Refusal *wire.Error `json:"refusal,omitzero"`
}

func Write(dir string, info Info) error { panic(0) }
