package client

import (
	"cmp"
	"crypto/tls"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
)

// FollowNode returns an option that rereads the data directory's node.json before each connection
// attempt, so that the client can find a node that has restarted on a different port. If `trust` is
// true, the client also trusts the certificate that node.json specifies at that time. When this
// option is used, the URL can be left empty if the node has not started yet.
func FollowNode(dir string, trust bool) nats.Option {
	return func(o *nats.Options) error {
		dialer := &nodeDialer{dir: dir, firstURL: strings.Join(o.Servers, ","), Dialer: net.Dialer{Timeout: o.Timeout}, hasCert: o.TLSCertCB != nil, options: o}
		if trust {
			dialer.tls = &tls.Config{MinVersion: tls.VersionTLS12}
		}
		if trust && asksForTLS(o) {
			o.TLSConfig = dialer.tls
		}
		o.CustomDialer = dialer
		return nil
	}
}

// A nodeDialer dials the node that is currently using a data directory.
type nodeDialer struct {
	net.Dialer
	options  *nats.Options // as later options leave them
	dir      string
	firstURL string
	attempts int
	hasCert  bool // whether another option has already set the client certificate
	// tls is the TLS configuration that Dial updates from node.json, or nil if the caller supplied
	// its own. Modifying it in Dial is safe, because nats.go holds the connection's lock while
	// dialing and clones the configuration for the handshake.
	tls *tls.Config
}

// Dial implements [nats.CustomDialer].
func (d *nodeDialer) Dial(network, address string) (net.Conn, error) {
	node, err := readNodeInfo(d.dir)
	switch {
	case err != nil && d.firstURL == "":
		return nil, err
	case err != nil:
		// Dial the original address, because an external NATS server can outlive the node.
		return d.connect(network, address)
	}
	host := ""
	// If the URL is unchanged, keep the address that nats.go has chosen among the cluster's
	// servers.
	if node.NATSURL != d.firstURL {
		servers := strings.Split(node.NATSURL, ",")
		d.attempts++
		server := strings.TrimSpace(servers[d.attempts%len(servers)])
		if !strings.Contains(server, "://") {
			server = "nats://" + server
		}
		at, err := url.Parse(server)
		if err != nil {
			return nil, err
		}
		host = at.Hostname()
		address = net.JoinHostPort(host, cmp.Or(at.Port(), strconv.Itoa(nats.DefaultPort)))
	}
	if d.tls != nil {
		current, err := node.TLS()
		if err != nil {
			return nil, err
		}
		current = cmp.Or(current, new(tls.Config))
		d.tls.RootCAs, d.tls.ServerName = current.RootCAs, cmp.Or(current.ServerName, host)
		if !d.hasCert {
			d.tls.GetClientCertificate = current.GetClientCertificate
		}
	}
	return d.connect(network, address)
}
