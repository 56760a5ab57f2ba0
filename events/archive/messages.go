package archive

import (
	"bufio"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// A Message is a copy of a JetStream message from one of the auxiliary streams that exist alongside
// the log.
type Message struct {
	Seq     uint64              `json:"seq"`
	Time    events.Instant      `json:"time"`
	Subject string              `json:"subject"`
	Header  map[string][]string `json:"header,omitempty"`
	Data    []byte              `json:"data"`
}

// ErrDamaged is returned when a line of the file cannot be decoded as a [Message].
var ErrDamaged = errors.New("the line is damaged")

// ReadMessages passes each message in a file to the callback, in order, and returns the offset
// after the last complete message. It ignores a truncated last line, and treats a missing file as
// empty.
func ReadMessages(name string, use func(Message) error) (end int64, err error) {
	f, err := os.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	in := bufio.NewReaderSize(f, 1<<16)
	for {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return end, nil
		}
		var m Message
		if err == nil {
			if err = json.Unmarshal(line, &m); err != nil {
				err = fmt.Errorf("%w: %w", ErrDamaged, err)
			}
		}
		if err == nil {
			err = use(m)
		}
		if err != nil {
			return end, fmt.Errorf("%s: after byte %d: %w", name, end, err)
		}
		end += int64(len(line))
	}
}

// AppendMessages writes messages at the offset that [ReadMessages] returned, and syncs the file. It
// returns the new end offset.
func AppendMessages(name string, end int64, messages []Message) (int64, error) {
	text, err := encodeMessages(messages)
	if err != nil {
		return end, err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return end, err
	}
	info, err := f.Stat()
	// If the file has shrunk, writing at `end` would leave a hole of zero bytes.
	if err == nil && info.Size() < end {
		err = fmt.Errorf("%s has shrunk to %d bytes; %d bytes were previously written to it", name, info.Size(), end)
	}
	if err == nil {
		err = f.Truncate(end)
	}
	if err == nil {
		_, err = f.WriteAt(text, end)
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return end, err
	}
	return end + int64(len(text)), nil
}

// ReplaceMessages atomically replaces the contents of a file with messages.
func ReplaceMessages(name string, messages []Message) error {
	text, err := encodeMessages(messages)
	if err != nil {
		return err
	}
	return atomicfile.Write(name, text, 0o600)
}

// encodeMessages returns messages as JSON Lines.
func encodeMessages(messages []Message) ([]byte, error) {
	var text []byte
	for _, m := range messages {
		line, err := json.Marshal(m)
		if err != nil {
			return nil, err
		}
		text = append(append(text, line...), '\n')
	}
	return text, nil
}
