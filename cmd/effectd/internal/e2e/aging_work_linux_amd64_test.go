package e2e

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// The kinds of an agingStep.
const (
	directStep = "direct"
	queuedStep = "queued"
	onceStep   = "once"
)

const (
	agingStepsPerKind = 16      // in one round
	agingPayloadBytes = 8 << 10 // so a round fills about 40% of the payload store
)

// An agingStep is one piece of work. Its name is also the recipient in its payload, by which the
// service's record finds it.
type agingStep struct{ kind, name, text string }

func (x agingStep) payload() map[string]string {
	return map[string]string{"to": x.name, "text": x.text}
}

func newAgingRound() (round []agingStep) {
	for range agingStepsPerKind {
		for _, kind := range []string{directStep, queuedStep, onceStep} {
			name := rand.Text()
			round = append(round, agingStep{kind, name, strings.Repeat(name, agingPayloadBytes/len(name))})
		}
	}
	return round
}

// agingProducers are the programs of an [agingSite].
type agingProducers struct {
	site  *agingSite
	web   *client.Client // has a token, and makes direct requests and calls of `once`
	batch *client.Client // a temporary user, who publishes to the queue
}

func (s *agingSite) connect() agingProducers {
	web, err := client.Open(s.Context(), client.Config{APIURL: "http://" + s.api, TokenFile: s.path("producer.token")})
	s.check(err)
	batch, err := client.Open(s.Context(), client.Config{Data: s.path(s.data), User: "batch", KeyFile: s.path("batch.nk"), TLS: s.clientTLS()})
	s.check(err)
	return agingProducers{s, web, batch}
}

// servedCertificate returns the certificate that a new connection to the embedded server gets.
func (s *agingSite) servedCertificate() *x509.Certificate {
	producers := s.connect()
	defer producers.close()
	state, err := producers.batch.Conn().TLSConnectionState()
	s.check(err)
	return state.PeerCertificates[0]
}

func (p agingProducers) close() {
	p.web.Close()
	p.batch.Close()
}

// request requests a step, or repeats it, and returns the receipt in its result.
func (p agingProducers) request(ctx context.Context, x agingStep) (receipt string, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	var result client.Result
	switch x.kind {
	case onceStep:
		return client.Once(ctx, "refund", x.name, x.payload(), func(ctx context.Context) (string, error) {
			return p.site.refund(client.IdempotencyKey(ctx), x.name)
		}, client.WithClient(p.web))
	case directStep:
		result, err = p.web.Do(ctx, client.Request{Task: "default", Operation: "mail", Run: x.kind, Step: x.name, Payload: x.payload()})
	case queuedStep:
		run, step := events.RunID(x.kind), events.CausalID(x.name)
		_, err = p.batch.Queue(ctx, wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "default", Operation: "mail",
			Payload: events.CanonicalOf(x.payload()), SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}})
		if err == nil {
			result, err = p.batch.Wait(ctx, x.kind, x.name)
		}
	}
	if err != nil {
		return "", err
	}
	settled, isSettled := result.(client.Settled)
	if !isSettled || settled.Outcome != events.OutcomeSucceeded {
		return "", fmt.Errorf("result = %+v, want a success", result)
	}
	return strings.Trim(string(settled.Result), `"`), nil
}

// refund is the function that `once` protects.
func (s *agingSite) refund(idempotencyKey, name string) (string, error) {
	request, err := http.NewRequest(http.MethodPost, s.service.URL+"/refunds", strings.NewReader(`{"to":"`+name+`"}`))
	if err != nil {
		return "", err
	}
	request.Header.Set("Idempotency-Key", idempotencyKey)
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return "", err
	}
	return receiptFor(idempotencyKey), response.Body.Close()
}

// requestAll requests the steps concurrently, and returns their receipts and errors in order.
func (p agingProducers) requestAll(steps []agingStep) (receipts []string, errs []error) {
	receipts, errs = make([]string, len(steps)), make([]error, len(steps))
	var group errgroup.Group
	group.SetLimit(12)
	for i, x := range steps {
		group.Go(func() error {
			receipts[i], errs[i] = p.request(p.site.Context(), x)
			return nil
		})
	}
	_ = group.Wait()
	return receipts, errs
}

// perform requests steps that must succeed, and returns them.
func (p agingProducers) perform(steps []agingStep) []agingStep {
	p.site.Helper()
	_, errs := p.requestAll(steps)
	p.site.check(errors.Join(errs...))
	return steps
}

// work performs a new round of steps. It also makes some mistakes, which fill the denials.
func (p agingProducers) work() []agingStep {
	p.site.Helper()
	round := p.perform(newAgingRound())
	for range 80 {
		if _, err := p.batch.RunCancel(p.site.Context(), wire.RunRequest{RunID: events.RunID(strings.Repeat(rand.Text(), 4))}); err == nil {
			p.site.Fatal("canceling an unknown run succeeded, want a refusal")
		}
	}
	return round
}

// keysByStep returns the idempotency key of each send in the service's record, by the step's name.
func (s *agingSite) keysByStep() map[string][]string {
	keys := map[string][]string{}
	for _, send := range s.service.Sends() {
		_, rest, _ := strings.Cut(send.Body, `"to":"`)
		name, _, _ := strings.Cut(rest, `"`)
		keys[name] = append(keys[name], send.Key)
	}
	return keys
}

// countReadable repeats the steps, and counts those that return the service's receipt.
func (p agingProducers) countReadable(steps []agingStep) (n int) {
	receipts, _ := p.requestAll(steps)
	keys := p.site.keysByStep()
	for i, x := range steps {
		if sent := keys[x.name]; len(sent) > 0 && receipts[i] == receiptFor(sent[0]) {
			n++
		}
	}
	return n
}

// wantSentOnce checks that the service has received these steps once each, and nothing else.
func (s *agingSite) wantSentOnce(steps []agingStep) {
	s.Helper()
	keys := s.keysByStep()
	for _, x := range steps {
		if n := len(keys[x.name]); n != 1 {
			s.Errorf("the %s step %s was sent %d times, want 1", x.kind, x.name, n)
		}
	}
	if len(keys) != len(steps) {
		s.Errorf("the service has %d steps, want %d", len(keys), len(steps))
	}
}
