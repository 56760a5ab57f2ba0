package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// A sendWatch observes the connections that are made with a function's context (invariant C12). An
// error alone is not enough, because a resend can be refused after the first try has acted.
type sendWatch struct {
	goroutine string // the one that runs the function
	label     string // see [callLabel]

	mu           sync.Mutex
	tries        int     // the requests for which net/http has sought a connection
	host         string  // the address of all those tries, or "" if they differ
	isConcurrent bool    // one of them was in another goroutine, so it may not have ended
	latest       httpTry // the last of them
	givenUp      int     // the earlier ones that ended with an unused socket, as after a refused CONNECT
	steps        int     // the lookups, dials and handshakes in progress
	failures     []error // the errors of those that have ended
	sockets      int     // the established connections, except those of latest or in a handshake of net/http
	hasConn      bool    // a request has got a connection, or the function has had one of its own
	unanswered   int     // the requests that have got a connection, but no response
	answered     int     // those that have got a response
	bodies       int     // the requests with a body, even an empty one
	endsWithBody bool    // the latest request is one of those
}

// An httpTry is a request's search for a connection. The hooks do not show for whom a socket is dialed, so
// its address must tell.
type httpTry struct {
	host, port  string   // those of the service, or of its proxy
	isResolving bool     // the latest lookup is for host
	addresses   []string // those that it has yet to dial
	hasSocket   bool     // one of them has answered, and no handshake has failed
	isExplained bool     // a step has failed, other than by a timeout
}

// attach must be called in the goroutine that runs the function.
func (w *sendWatch) attach(ctx context.Context) context.Context {
	w.goroutine = currentGoroutine()
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:              w.beginTry,
		GotConn:              w.recordConn,
		WroteHeaderField:     w.recordHeader,
		GotFirstResponseByte: w.recordResponse,
		DNSStart:             w.beginLookup,
		DNSDone:              w.endLookup,
		ConnectStart:         w.beginDial,
		ConnectDone:          w.endDial,
		TLSHandshakeStart:    w.beginHandshake,
		TLSHandshakeDone:     w.endHandshake,
	})
}

func (w *sendWatch) beginTry(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isConcurrent = w.isConcurrent || currentGoroutine() != w.goroutine
	switch {
	case w.sockets > 0, w.latest.hasSocket && w.isConcurrent:
		w.hasConn = true // so that no failed handshake of this try is taken for the end of that socket
	case w.latest.hasSocket:
		w.givenUp++
	}
	host, port, _ := net.SplitHostPort(address)
	w.latest = httpTry{host: host, port: port, addresses: []string{address}}
	w.tries++
	if w.tries > 1 && address != w.host {
		address = ""
	}
	w.host = address
}

func (w *sendWatch) recordConn(httptrace.GotConnInfo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasConn = true
	w.endsWithBody = false
	w.unanswered++
}

func (w *sendWatch) recordHeader(name string, _ []string) {
	if strings.EqualFold(name, "Content-Length") || strings.EqualFold(name, "Transfer-Encoding") {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.bodies++
		w.endsWithBody = true
	}
}

func (w *sendWatch) recordResponse() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unanswered--
	w.answered++
}

// describeEarlierTry returns why a request may have acted, whatever the last response was, or "". A trace
// shows neither statuses nor methods, but the only request with a body cannot be a retry.
func (w *sendWatch) describeEarlierTry() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	isFirstTry := w.bodies == 1 && w.endsWithBody
	switch {
	case w.unanswered > 0:
		return "an earlier request of the call got no response"
	case w.answered > 1 && !isFirstTry:
		return "the call made several requests, and an earlier one may have acted"
	}
	return ""
}

func (w *sendWatch) beginLookup(info httptrace.DNSStartInfo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps++
	w.latest.isResolving = info.Host == w.latest.host
}

func (w *sendWatch) endLookup(info httptrace.DNSDoneInfo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endStep(info.Err)
	if try := &w.latest; try.isResolving && !try.isExplained {
		for _, ip := range info.Addrs {
			try.addresses = append(try.addresses, net.JoinHostPort(ip.String(), try.port))
		}
	}
}

func (w *sendWatch) beginDial(_, _ string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps++
}

func (w *sendWatch) endDial(_, address string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endStep(err)
	switch try := &w.latest; {
	case err != nil:
		try.addresses = slices.DeleteFunc(try.addresses, func(a string) bool { return a == address })
	case !try.hasSocket && slices.Contains(try.addresses, address):
		try.addresses, try.hasSocket = nil, true
	default:
		w.sockets++
	}
}

func (w *sendWatch) beginHandshake() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps++
	if !w.latest.hasSocket { // a custom dialer has chosen the address
		w.sockets = max(0, w.sockets-1)
	}
}

func (w *sendWatch) endHandshake(_ tls.ConnectionState, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endStep(err)
	switch {
	case err != nil:
		w.latest.hasSocket = false
	case !w.latest.hasSocket:
		w.sockets++
	}
}

// endStep requires w.mu.
func (w *sendWatch) endStep(err error) {
	w.steps--
	if err != nil && !w.hasConn {
		w.failures = append(w.failures, err)
		w.latest.isExplained = w.latest.isExplained || !os.IsTimeout(err)
	}
}

// hasSent reports whether the function has had a connection, on which it may have sent anything.
func (w *sendWatch) hasSent() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hasSentLocked()
}

// hasSentBody reports whether the function has made an HTTP request that is not a mere read.
func (w *sendWatch) hasSentBody() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.bodies > 0
}

func (w *sendWatch) hasSentLocked() bool {
	return w.hasConn || w.sockets > 0 || w.latest.hasSocket && w.isConcurrent && w.steps == 0
}

// findDoubt returns "" if a failure to connect belongs to an observed try, and nothing was sent.
// Otherwise it returns a phrase that describes the failure.
func (w *sendWatch) findDoubt(failure error) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	isRecorded := w.isRecorded(failure)
	switch {
	case w.hasSentLocked():
		return "a network failure after a request may have been sent"
	case w.isTunnelFailure(failure):
		return ""
	case isRecorded && (w.steps > 0 || len(w.failures)+w.givenUp < w.tries):
		return "a network failure while another request may still be connecting"
	case isRecorded:
		return ""
	case w.host != "" && strings.EqualFold(w.host, addressOf(failure)) && (w.steps > 0 || !w.latest.isExplained):
		return "" // no hook gets the error of a request's own timeout, or of a custom dialer
	}
	return "a network failure that was not observed; only requests of net/http with the function's context are"
}

// isRecorded reports whether failure wraps the error of a lookup, a dial or a handshake. It requires w.mu.
func (w *sendWatch) isRecorded(failure error) bool {
	return w.tries > 0 && slices.ContainsFunc(w.failures, func(err error) bool {
		_, isNotTLS := errors.AsType[tls.RecordHeaderError](err) // which http.Client may replace
		return errors.Is(failure, err) || isNotTLS && errors.Is(failure, http.ErrSchemeMismatch)
	})
}

// isTunnelFailure reports whether failure can end the latest try, which had a socket but never got a
// connection. No hook reports a proxy's CONNECT, and its error may be only a text. It requires w.mu.
func (w *sendWatch) isTunnelFailure(failure error) bool {
	return w.latest.hasSocket && !w.isConcurrent && isFailedHTTPS(failure)
}

// canBeConnectFailure reports whether err itself can describe a failure to connect. An error such as io.EOF
// can also follow a request, so it needs an observed handshake or tunnel.
func (w *sendWatch) canBeConnectFailure(err error) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return canBeDialFailure(err) || !w.hasConn && isFailedHTTPS(err) && (w.isRecorded(err) || w.isTunnelFailure(err))
}

// isFailedHTTPS reports whether err itself is that of a request with TLS that was not canceled.
func isFailedHTTPS(err error) bool {
	e, isRequest := err.(*url.Error) //nolint:errorlint // the caller unwraps
	return isRequest && e.Op != "parse" && strings.HasPrefix(e.URL, "https:") && !errors.Is(e, context.Canceled)
}

// addressOf returns the host and port of a failed HTTP request, or "".
func addressOf(err error) string {
	if e, ok := errors.AsType[*url.Error](err); ok {
		if u, invalid := url.Parse(e.URL); invalid == nil {
			return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
		}
	}
	return ""
}

// canBeDialFailure reports whether the type of err itself fits a failure to connect. The timeout of a
// request looks the same before and after it has connected.
//
//nolint:errorlint // the caller unwraps
func canBeDialFailure(err error) bool {
	switch e := err.(type) {
	case *url.Error:
		return e.Timeout() || slices.ContainsFunc(flatten(e.Err), canBeDialFailure)
	case *net.OpError:
		return e.Op == "dial" || e.Op == "proxyconnect"
	case *net.DNSError, *tls.CertificateVerificationError:
		return true
	}
	return err == syscall.ECONNREFUSED
}

// An unwatchedContext hides a nested call's requests to the node from the enclosing calls. The keys
// of the hooks are private, so it recognizes their values.
type unwatchedContext struct{ context.Context }

func (c unwatchedContext) Value(key any) any {
	value := c.Context.Value(key)
	if value != nil && slices.Contains([]string{"*httptrace.ClientTrace", "*nettrace.Trace"}, reflect.TypeOf(value).String()) {
		return nil
	}
	return value
}
