// Package jsreply recognizes the replies of JetStream. One can arrive in the wrong place, because
// its requester has named that subject, or because the server has given two requests that cross
// accounts the same reply subject.
package jsreply

import (
	"bytes"
	"strings"

	"github.com/nats-io/nats.go"
)

// Is reports whether m is a status, a stored message, an acknowledgement or a reply of the JetStream
// API. It misses the empty reply to a consumer's acknowledgement.
func Is(m *nats.Msg) bool {
	startsWith := func(text string) bool { return bytes.HasPrefix(m.Data, []byte(text)) }
	return m.Header.Get("Status") != "" || m.Header.Get(nats.JSStream) != "" || strings.HasPrefix(m.Reply, "$JS.ACK.") ||
		startsWith(`{"stream":`) || startsWith(`{"error":`) || startsWith(`{"type":"io.nats.`)
}
