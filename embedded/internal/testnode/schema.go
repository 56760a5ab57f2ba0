package testnode

import (
	"bytes"
	"context"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/schema"
	"github.com/effectd/effectd/events/wire"
)

// At the end of each test, the node's output is validated against effectd's JSON schemas. These
// constants limit the validation to the first replies that each client receives and the first
// events of each type.
const (
	maxRecordedBytes = 256 << 10 // bytes in each direction of a connection
	maxCheckedEvents = 20        // events of each type
)

// compiledSchemas compiles the schemas once for all tests.
var compiledSchemas = sync.OnceValues(func() (map[string]*jsonschema.Schema, error) {
	out := map[string]*jsonschema.Schema{}
	for name, text := range schema.All() {
		doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
		if err != nil {
			return nil, err
		}
		c := jsonschema.NewCompiler()
		c.AssertFormat()
		if err := c.AddResource(name, doc); err != nil {
			return nil, err
		}
		if out[name], err = c.Compile(name); err != nil {
			return nil, err
		}
	}
	return out, nil
})

// checkSchema validates a body against a schema.
func checkSchema(t testing.TB, name string, body []byte) {
	t.Helper()
	all, err := compiledSchemas()
	Must(t, err)
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(body))
	if err == nil {
		err = all[name].Validate(v)
	}
	if err != nil {
		t.Errorf("%s: %v\n%s", name, err, body)
	}
}

// A TrafficRecorder records both directions of a client's first connection, up to a size limit.
type TrafficRecorder struct {
	mu             sync.Mutex
	connected      bool
	sent, Received []byte
}

// Dial implements nats.CustomDialer.
func (w *TrafficRecorder) Dial(network, address string) (net.Conn, error) {
	c, err := net.DialTimeout(network, address, WaitTimeout)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil || w.connected {
		return c, err
	}
	w.connected = true
	return &recordingConn{c, w}, nil
}

type recordingConn struct {
	net.Conn
	w *TrafficRecorder
}

func (c *recordingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.w.record(&c.w.Received, b[:n])
	return n, err
}

func (c *recordingConn) Write(b []byte) (int, error) {
	c.w.record(&c.w.sent, b)
	return c.Conn.Write(b)
}

func (w *TrafficRecorder) record(into *[]byte, b []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*into = append(*into, b[:min(len(b), maxRecordedBytes-len(*into))]...)
}

// A frame is a NATS protocol message.
type frame struct{ subject, reply, header, Body string }

// ParseFrames parses the traffic in one direction, stopping at the first truncated or encrypted
// message.
func ParseFrames(b []byte) (all []frame) {
	for len(b) > 0 {
		line, rest, whole := bytes.Cut(b, []byte("\r\n"))
		if !whole {
			break
		}
		words := strings.Fields(string(line))
		b = rest
		if len(words) < 3 {
			continue
		}
		f, at := frame{subject: words[1]}, 2 // `at` is the index of the optional reply subject
		headed := false
		switch strings.ToUpper(words[0]) {
		case "HPUB":
			headed = true
		case "PUB":
		case "HMSG":
			headed, at = true, 3
		case "MSG":
			at = 3
		default:
			continue
		}
		sizes := 1
		if headed {
			sizes = 2
		}
		if len(words) == at+1+sizes {
			f.reply = words[at]
		}
		size, err := strconv.Atoi(words[len(words)-1])
		header := 0
		if headed && err == nil {
			header, err = strconv.Atoi(words[len(words)-2])
		}
		if err != nil || size+2 > len(b) || header > size {
			break
		}
		f.header, f.Body = string(b[:header]), string(b[header:size])
		all, b = append(all, f), b[size+2:]
	}
	return all
}

// CheckReplies validates the recorded replies against their schemas, and returns the number of
// replies that it checked.
func (w *TrafficRecorder) CheckReplies(t testing.TB) (replies int) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	asked := map[string]wire.Verb{}
	for _, f := range ParseFrames(w.sent) {
		if words := strings.SplitN(f.subject, ".", 5); len(words) == 5 && strings.HasPrefix(f.subject, wire.APIPrefix) {
			asked[f.reply] = wire.Verb(words[4])
		}
	}
	for _, f := range ParseFrames(w.Received) {
		verb, is := asked[f.subject]
		if !is || f.Body == "" { // Skip unrelated messages, and the empty "no responders" replies.
			continue
		}
		name := schema.ReplyOf(verb)
		if strings.Contains(f.header, wire.HeaderErrorCode) {
			name = "reply.error"
		}
		checkSchema(t, name, []byte(f.Body))
		replies++
	}
	return replies
}

// CheckLogSchema validates the first few events of each type in a running node's log against their
// schemas. It returns the number of events that it checked, or 0 if the log cannot be read.
func (r *Fixture) CheckLogSchema() (checked int) {
	r.Helper()
	if r.Node == nil || !r.Node.Ready().Trusted {
		return 0
	}
	c, err := client.Dial(r.Node.Ready().NATSURL, filepath.Join(r.Dir, "keys", "auditor.nk"), "main", "auditor", nats.Timeout(WaitTimeout))
	if err != nil {
		return 0
	}
	defer c.Close()
	js, err := jetstream.New(c.Conn())
	if err != nil {
		return 0
	}
	// Do not use the test's context, which is already canceled.
	ctx, cancel := context.WithTimeout(context.Background(), WaitTimeout)
	defer cancel()
	log, err := eventlog.Attach(ctx, js, eventlog.Config{})
	if err != nil {
		return 0
	}
	entries, err := log.Read(ctx, 1, 0)
	if err != nil {
		return 0
	}
	of := map[events.Type]int{}
	for n := range entries {
		for i := range entries[n].Events {
			typ := entries[n].Events[i].Type
			of[typ]++
			if of[typ] <= maxCheckedEvents {
				checkSchema(r, "event."+string(typ), entries[n].Encoded(i))
				checked++
			}
		}
	}
	return checked
}
