package dispatcher

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A bodyShape is a kind of response, with a rule that finds a failed item in it.
type bodyShape struct {
	name, when        string
	open, item, close string // item has a verb for the item's state
	marksItsEnd       bool
}

var bodyShapes = []bodyShape{
	{"json", `response.json.items.exists(i, i.state == "failed")`, `{"items":[{"state":"ok"}`, `,{"id":"it_123456","state":%q}`, `]}`, true},
	{"json as text", `response.text.contains("failed")`, `[0`, `,%q`, `]`, true},
	{"xml", `xml.children(response.xml.r, "i").exists(i, i == "failed")`, `<r>`, `<i>%s</i><p>0123456789</p>`, `</r>`, true},
	{"xml as text", `response.text.contains("failed")`, `<?xml version="1.0"?><r>`, `<r><i>%s</i></r>`, `</r>`, true},
	{"text", `response.text.contains("failed")`, "items\n", "%s\n", "end\n", false},
}

// build returns a body of at most the given size, or the smallest one. Only its last item can fail.
func (s bodyShape) build(size int, fails bool) []byte {
	item, last := fmt.Sprintf(s.item, "ok"), fmt.Sprintf(s.item, map[bool]string{true: "failed", false: "ok"}[fails])
	return []byte(s.open + strings.Repeat(item, max(0, size-len(s.open+last+s.close))/len(item)) + last + s.close)
}

var framings = map[string]func(head string, body []byte) []byte{
	"length": func(head string, body []byte) []byte {
		return fmt.Appendf(nil, "%sContent-Length: %d\r\n\r\n%s", head, len(body), body)
	},
	"chunks": func(head string, body []byte) []byte {
		return fmt.Appendf(nil, "%sTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", head, len(body), body)
	},
	"close": func(head string, body []byte) []byte { return fmt.Appendf(nil, "%s\r\n%s", head, body) },
}

func compress(coding string, body []byte) []byte {
	var out bytes.Buffer
	var w io.WriteCloser = gzip.NewWriter(&out)
	if coding == "deflate" {
		w = zlib.NewWriter(&out)
	}
	w.Write(body)
	w.Close()
	return out.Bytes()
}

// serveBytes starts a server that answers each request with the next of the returned channel's values.
func serveBytes(t *testing.T) (url string, responses chan<- []byte) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	queue := make(chan []byte, 1)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			if _, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
				conn.Write(<-queue)
			}
			conn.Close()
		}
	}()
	return "http://" + listener.Addr().String(), queue
}

// A response of any size is classified. Once it has been cut, compressed or padded, its outcome is
// the same or unknown (invariant O17). The last rule matches whenever the first one is skipped.
func TestDamagedResponseNeverChangesTheOutcome(t *testing.T) {
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	url, responses := serveBytes(t)
	for _, shape := range bodyShapes {
		c, err := operation.Propose("batch.yaml", fmt.Appendf(nil, `{name: batch, version: 1, input: {type: object}, resource: batch,
  adapter: {kind: http, method: POST, url: "%s", body: none},
  outcomes: [{when: '%s', outcome: failed}, {when: response.status == 200, outcome: succeeded}]}`, url, shape.when))
		if err != nil {
			t.Fatal(err)
		}
		send := func(wire []byte) events.Outcome {
			shot, err := NewHTTP(time.Now).Render(Send{Contract: c})
			if err != nil {
				t.Fatal(err)
			}
			responses <- wire
			return shot.Fire(t.Context(), time.Now().Add(time.Minute)).Outcome
		}
		for round := range tiertest.Pick(6, 12, 60) {
			// The sizes are spread evenly over the orders of magnitude, and begin with the limit.
			size, fails := httpcall.DefaultMaxBody, true
			if round > 0 {
				size, fails = int(math.Pow(float64(tiertest.Pick(64<<10, 64<<10, size)), random.Float64())), random.IntN(4) > 0
			}
			body, want := shape.build(size, fails), map[bool]events.Outcome{true: events.OutcomeFailed, false: events.OutcomeSucceeded}[fails]
			for _, name := range slices.Sorted(maps.Keys(framings)) { // in the same order for each seed
				frame := framings[name]
				const head = "HTTP/1.1 200 OK\r\nConnection: close\r\n"
				check := func(damage string, wire []byte, mayBeUnknown bool) {
					if got := send(wire); got != want && (got != events.OutcomeUnknown || !mayBeUnknown) {
						t.Errorf("%s of %d bytes, framed by %s, %s: outcome %q, want %q", shape.name, len(body), name, damage, got, want)
					}
				}
				intact, isProvable := frame(head, body), name != "close" || shape.marksItsEnd
				if round > 0 || name == "length" || tiertest.Pick(false, false, true) {
					check("intact", intact, !isProvable)
				}
				if round == 0 && tiertest.Pick(true, true, false) {
					continue
				}
				pad := strings.Repeat(" \n", random.IntN(min(size+1, (httpcall.DefaultMaxBody-len(body))/4+1)))
				check("padded", frame(head, []byte(pad+string(body)+pad)), !isProvable)
				check("padded beyond the limit", frame(head, append(bytes.Repeat([]byte(" "), httpcall.DefaultMaxBody), body...)), true)
				check("padded with zeros", frame(head, append(body[:len(body):len(body)], 0, 0)), true)
				check("after a stray byte", frame(head, append([]byte{"\v\x00\xa0x,"[random.IntN(5)]}, body...)), true)
				check("without a body", intact[:bytes.Index(intact, []byte("\r\n\r\n"))+4], true)
				check("cut near its end", intact[:len(intact)-1-random.IntN(30)], true)
				check("cut", intact[:random.IntN(len(intact))], true)
				if shape.marksItsEnd {
					check("cut before a proxy framed it", frame(head, body[:1+random.IntN(len(body)-1)]), true)
				}
				for _, coding := range []string{"gzip", "deflate"} {
					packed := compress(coding, body)
					check(coding, frame(head+"Content-Encoding: "+coding+"\r\n", packed), true)
					check("undeclared "+coding, frame(head, packed), true)
				}
			}
		}
	}
}
