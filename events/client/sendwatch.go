package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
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
	mu           sync.Mutex
	tries        int     // the requests for which net/http has sought a connection
	host         string  // the address of all those tries, or "" if they differ
	isExplained  bool    // a step has failed since the last try began, other than by a timeout
	steps        int     // the lookups, dials and handshakes in progress
	failures     []error // the errors of those that have ended
	sockets      int     // the established connections, except those in a handshake of net/http
	hasConn      bool    // a request has got a connection
	unanswered   int     // the requests that have got a connection, but no response
	answered     int     // those that have got a response
	bodies       int     // the requests with a body, even an empty one
	endsWithBody bool    // the latest request is one of those
}

func (w *sendWatch) attach(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:              w.beginTry,
		GotConn:              w.recordConn,
		WroteHeaderField:     w.recordHeader,
		GotFirstResponseByte: w.recordResponse,
		DNSStart:             func(httptrace.DNSStartInfo) { w.beginStep(0) },
		DNSDone:              func(info httptrace.DNSDoneInfo) { w.endStep(info.Err, 0) },
		ConnectStart:         func(_, _ string) { w.beginStep(0) },
		ConnectDone:          func(_, _ string, err error) { w.endStep(err, 1) },
		TLSHandshakeStart:    func() { w.beginStep(1) },
		TLSHandshakeDone:     func(_ tls.ConnectionState, err error) { w.endStep(err, 1) },
	})
}

func (w *sendWatch) beginTry(host string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.tries++; w.tries > 1 && host != w.host {
		host = ""
	}
	w.host, w.isExplained = host, false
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

func (w *sendWatch) beginStep(takenSockets int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps++
	w.sockets = max(0, w.sockets-takenSockets)
}

func (w *sendWatch) endStep(err error, madeSockets int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps--
	switch {
	case err == nil:
		w.sockets += madeSockets
	case !w.hasConn:
		w.failures = append(w.failures, err)
		w.isExplained = w.isExplained || !os.IsTimeout(err)
	}
}

// hasSent reports whether the function has had a connection, on which it may have sent anything.
func (w *sendWatch) hasSent() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hasConn || w.sockets > 0
}

// findDoubt returns "" if a failure to connect belongs to an observed try, and nothing was sent.
// Otherwise it returns a phrase that describes the failure.
func (w *sendWatch) findDoubt(failure error) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	isRecorded := w.tries > 0 && slices.ContainsFunc(w.failures, func(err error) bool { return errors.Is(failure, err) })
	switch {
	case w.hasConn, w.sockets > 0:
		return "a network failure after a request may have been sent"
	case isRecorded && (w.steps > 0 || len(w.failures) < w.tries):
		return "a network failure while another request may still be connecting"
	case isRecorded:
		return ""
	case w.host != "" && strings.EqualFold(w.host, addressOf(failure)) && (w.steps > 0 || !w.isExplained):
		return "" // no hook gets the error of a request's own timeout, or of a custom dialer
	}
	return "a network failure that was not observed; only requests of net/http with the function's context are"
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

// canBeConnectFailure reports whether err itself can describe a failure to connect. The timeout of a
// request looks the same before and after it has connected.
//
//nolint:errorlint // the caller unwraps
func canBeConnectFailure(err error) bool {
	switch e := err.(type) {
	case *url.Error:
		return e.Timeout() || slices.ContainsFunc(flatten(e.Err), canBeConnectFailure)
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
