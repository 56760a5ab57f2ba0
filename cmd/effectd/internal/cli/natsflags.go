package cli

import (
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events/natsconn"
)

// NATSFlags holds the flags for connecting to an external NATS server. It does not include the
// server URL or the `--nkey` flag.
type NATSFlags struct {
	Creds    string `name:"creds" placeholder:"FILE" type:"existingfile" help:"Credentials file for a NATS server in operator mode. If the file contains the seed, --nkey is not required."`
	TLSCA    string `name:"tls-ca" placeholder:"FILE" type:"existingfile" help:"PEM file with the CA certificates used to verify the server (default: the node's CA certificates, or the system's root certificates)."`
	TLSCert  string `name:"tls-cert" placeholder:"FILE" type:"existingfile" help:"PEM file with the client certificate to present to the server."`
	TLSKey   string `name:"tls-key" placeholder:"FILE" type:"existingfile" help:"PEM file with the client certificate's private key."`
	JSDomain string `name:"js-domain" placeholder:"NAME" help:"JetStream domain of the ledger's streams."`
}

// Settings returns the connection settings that the flags specify.
func (f NATSFlags) Settings() natsconn.Settings {
	return natsconn.Settings{Creds: f.Creds, CA: f.TLSCA, Cert: f.TLSCert, Key: f.TLSKey, Domain: f.JSDomain}
}

// Check validates the flags. An empty url means that the command uses the embedded server.
func (f NATSFlags) Check(url string) error {
	if url == "" && f != (NATSFlags{}) {
		return clierr.Usage("--creds, --js-domain and the --tls flags require --nats", "pass --nats URL; to configure a certificate "+
			"for the embedded server, set \"tls\" in effectd.yaml instead")
	}
	if err := f.Settings().Validate(); err != nil {
		return clierr.Usage(err.Error(), "check --tls-cert, --tls-key and --js-domain")
	}
	return nil
}

// CheckWithCredentials is like check, but it also verifies that url and the credentials (`--nkey`
// or `--creds`) are either both set or both empty.
func (f NATSFlags) CheckWithCredentials(url, nkey string) error {
	if err := f.Check(url); err != nil {
		return err
	}
	if (url == "") != (nkey == "" && f.Creds == "") {
		return clierr.Usage("--nats must be used together with --nkey or --creds", "pass the servers' URL and the ledger's key, "+
			"which is keys/ledger.nk in the first node's data directory unless you chose another")
	}
	return nil
}

// FormatFlags returns the flags that another effectd command would need in order to connect to the
// same server. Each flag is preceded by a space, so the result can be appended directly to a
// command.
func (f NATSFlags) FormatFlags(url, nkey string) string {
	return connect.FormatServerFlags(url, nkey, f.Settings())
}
