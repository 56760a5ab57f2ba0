package natsserver

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// These limits bound the resources of the shared consumers, which are those that auditors create.
const (
	maxSharedConsumers = 100
	// minSharedIdle is how long an ephemeral consumer must be idle before another can replace it.
	minSharedIdle = 30 * time.Second
	// maxSharedConfigBytes keeps the list of the feed's consumers small, which the node reads
	// often.
	maxSharedConfigBytes = 8 << 10
	maxSharedAckPending  = 10_000
	// minSharedAckWait is needed because the server scans the unacknowledged messages this often,
	// even if no client is connected.
	minSharedAckWait = 100 * time.Millisecond
)

// reservedPrefixes begin the name of every consumer that a node creates on the feed: those of the
// users, those of the notifier, and with "_" all others.
var reservedPrefixes = []string{AuditConsumers, DenialConsumers, "notify", "_"}

// sharedNamePattern excludes the characters that have a meaning in a subject or a subject mapping.
var sharedNamePattern = regexp.MustCompile(`^[A-Za-z0-9_=-]{1,128}$`)

// checkSharedName refuses a name that a shared consumer cannot have. It ignores case, because a
// consumer's name is also that of a directory, and some file systems ignore case.
func checkSharedName(name string) *server.ApiError {
	if !sharedNamePattern.MatchString(name) {
		return badRequest("consumer name %.130q: must be 1 to 128 characters from A-Z a-z 0-9 - _ =", name)
	}
	for _, prefix := range reservedPrefixes {
		if strings.HasPrefix(strings.ToLower(name), prefix) {
			return badRequest("consumer %s: names that begin with %q are reserved for effectd's own consumers; use another name", name, prefix)
		}
	}
	return nil
}

// isDisposable reports whether a consumer is ephemeral and has no work in progress. It excludes one
// that starts at the feed's end, because its reader would create it again at the new end, and skip
// the events between them without an error. Only an ordered consumer that has delivered a message
// continues from that one.
func isDisposable(c *jetstream.ConsumerInfo) bool {
	startsAtEnd := slices.Contains([]jetstream.DeliverPolicy{jetstream.DeliverNewPolicy, jetstream.DeliverLastPolicy,
		jetstream.DeliverLastPerSubjectPolicy}, c.Config.DeliverPolicy)
	isOrdered := c.Config.AckPolicy == jetstream.AckNonePolicy && c.Config.MemoryStorage
	canContinue := !startsAtEnd || isOrdered && c.Delivered.Consumer > 0
	return c.Config.Durable == "" && c.NumWaiting == 0 && c.NumAckPending == 0 && canContinue
}

// lastActivity returns when a consumer last delivered a message, got an acknowledgement or was
// changed.
func lastActivity(c *jetstream.ConsumerInfo, changed time.Time) time.Time {
	last := changed
	for _, at := range []*time.Time{c.Delivered.Last, c.AckFloor.Last} {
		if at != nil && at.After(last) {
			last = *at
		}
	}
	return last
}

// A consumerRequest is an auditor's checked request, in the form in which JetStream receives it.
type consumerRequest struct {
	verb, consumer string
	body           []byte // encoded anew, so that JetStream cannot read it differently
}

// consumerVerbs has the consumer API's verbs that the gate answers, with the type of each reply.
var consumerVerbs = map[string]string{
	"CREATE":         server.JSApiConsumerCreateResponseType,
	"DURABLE.CREATE": server.JSApiConsumerCreateResponseType,
	"DELETE":         server.JSApiConsumerDeleteResponseType,
	"PAUSE":          server.JSApiConsumerPauseResponseType,
	"RESET":          server.JSApiConsumerResetResponseType,
	"UNPIN":          server.JSApiConsumerUnpinResponseType,
}

// parseConsumerRequest checks a request whose subject has `target` after the verb.
func parseConsumerRequest(verb, target string, body []byte) (consumerRequest, *server.ApiError) {
	stream, rest, _ := strings.Cut(target, ".")
	name, _, _ := strings.Cut(rest, ".") // a filter may follow, which the body repeats
	if stream != wire.FeedStream {
		return consumerRequest{}, refuseStream(stream)
	}
	var fields any
	switch verb {
	case "CREATE", "DURABLE.CREATE":
		return parseCreateRequest(name, body)
	case "PAUSE":
		fields = &server.JSApiConsumerPauseRequest{}
	case "RESET":
		fields = &server.JSApiConsumerResetRequest{}
	case "UNPIN":
		fields = &server.JSApiConsumerUnpinRequest{}
	default:
		return consumerRequest{verb: verb, consumer: name}, checkSharedName(name)
	}
	if refusal := cmp.Or(checkSharedName(name), decodeRequest(body, fields)); refusal != nil {
		return consumerRequest{}, refusal
	}
	return encodeRequest(verb, name, fields)
}

// parseCreateRequest checks a request to create or update a consumer. The name is empty if the
// subject has none.
func parseCreateRequest(name string, body []byte) (consumerRequest, *server.ApiError) {
	var r server.CreateConsumerRequest
	if refusal := decodeRequest(body, &r); refusal != nil {
		return consumerRequest{}, refusal
	}
	c := r.Config
	name = cmp.Or(name, c.Name, c.Durable, rand.Text())
	switch refusal := checkSharedName(name); {
	case refusal != nil:
		return consumerRequest{}, refusal
	case r.Stream != wire.FeedStream:
		return consumerRequest{}, refuseStream(r.Stream)
	case cmp.Or(c.Name, name) != name || cmp.Or(c.Durable, name) != name:
		return consumerRequest{}, badRequest("consumer %s: the subject, name and durable_name must have the same name", name)
	case isPushConsumer(c):
		return consumerRequest{}, badRequest("consumer %s: an auditor can create only pull consumers; "+
			"use one, or run: nats sub --stream %s --all --direct", name, wire.FeedStream)
	}
	r.Config = boundPullConfig(name, c)
	return encodeRequest("CREATE", name, r)
}

func isPushConsumer(c server.ConsumerConfig) bool {
	return c.DeliverSubject != "" || c.DeliverGroup != "" || c.Heartbeat != 0 || c.FlowControl || c.RateLimit != 0 || c.Direct || c.Sourcing
}

// boundPullConfig returns the settings that a shared consumer may have, within their limits. It
// names each one, so that a setting of a later server is not accepted without a review.
func boundPullConfig(name string, c server.ConsumerConfig) server.ConsumerConfig {
	out := server.ConsumerConfig{
		Name: name, Durable: c.Durable, Description: c.Description, Metadata: c.Metadata,
		DeliverPolicy: c.DeliverPolicy, OptStartSeq: c.OptStartSeq, OptStartTime: c.OptStartTime, ReplayPolicy: c.ReplayPolicy,
		FilterSubject: c.FilterSubject, FilterSubjects: c.FilterSubjects, HeadersOnly: c.HeadersOnly,
		AckPolicy: c.AckPolicy, AckWait: c.AckWait, BackOff: slices.Clone(c.BackOff), MaxDeliver: c.MaxDeliver,
		MaxAckPending: c.MaxAckPending, SampleFrequency: c.SampleFrequency, MaxWaiting: min(c.MaxWaiting, server.JSWaitQueueDefaultMax),
		MaxRequestBatch: c.MaxRequestBatch, MaxRequestExpires: c.MaxRequestExpires, MaxRequestMaxBytes: c.MaxRequestMaxBytes,
		InactiveThreshold: c.InactiveThreshold, PauseUntil: c.PauseUntil,
		Replicas:       c.Replicas, // a single server refuses more than one
		PriorityGroups: c.PriorityGroups, PriorityPolicy: c.PriorityPolicy, PinnedTTL: c.PinnedTTL,
	}
	// The server restarts with the node. A durable consumer, such as that of `nats stream view`,
	// should outlast that.
	out.MemoryStorage = c.MemoryStorage && c.Durable == ""
	if out.MaxAckPending < 0 || out.MaxAckPending > maxSharedAckPending {
		out.MaxAckPending = maxSharedAckPending
	}
	if out.AckWait > 0 {
		out.AckWait = max(out.AckWait, minSharedAckWait)
	}
	for i, delay := range out.BackOff {
		out.BackOff[i] = max(delay, minSharedAckWait)
	}
	return out
}

// decodeRequest decodes a body as strictly as the server does. An empty body has no fields.
func decodeRequest(body []byte, into any) *server.ApiError {
	if len(body) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return server.NewJSInvalidJSONError(fmt.Errorf("%.200s", err.Error()))
	}
	return nil
}

func encodeRequest(verb, name string, fields any) (consumerRequest, *server.ApiError) {
	body, err := json.Marshal(fields)
	if err != nil {
		return consumerRequest{}, server.NewJSInvalidJSONError(err)
	}
	if len(body) > maxSharedConfigBytes {
		return consumerRequest{}, badRequest("consumer %s: the request has %d bytes, and the limit is %d; "+
			"shorten its metadata, description or filters", name, len(body), maxSharedConfigBytes)
	}
	return consumerRequest{verb: verb, consumer: name, body: body}, nil
}

func refuseStream(stream string) *server.ApiError {
	return badRequest("stream %.130q: an auditor can manage consumers only on %s; to read the log, run: nats sub --stream %s --all --direct",
		stream, wire.FeedStream, wire.LogStream)
}

func badRequest(format string, args ...any) *server.ApiError {
	return &server.ApiError{Code: http.StatusBadRequest, ErrCode: uint16(server.JSBadRequestErr), Description: fmt.Sprintf(format, args...)}
}
