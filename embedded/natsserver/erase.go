package natsserver

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/events/base/atomicfile"
)

// To erase a message, the server first records its deletion, and then rewrites its block. After a crash
// in between, the API reports the message as gone, although its file still has it.

// A stored record has its length (4 bytes), its sequence number (8), its time (8), the subject's length (2),
// the subject, any headers with their length (4), the body and a checksum (8).
const (
	recordHeadBytes = 22
	checksumBytes   = 8
	hasHeadersBit   = 1 << 31 // in the length
)

// EraseDeleted removes a subject's deleted messages from the files of a stream. It reports whether
// there were any.
func (s *Server) EraseDeleted(stream, subject string) (found bool, _ error) {
	store, err := findStore(s, stream)
	if err != nil {
		return false, err
	}
	blocks, err := listBlocks(store)
	if err != nil {
		return false, err
	}
	for _, b := range blocks {
		if !b.hasGap {
			continue
		}
		contents, err := os.ReadFile(b.file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return found, err
		}
		if !hasDeleted(store, contents, subject) {
			continue
		}
		if err := b.compact(store, true); err != nil {
			return found, fmt.Errorf("rewrite %s: %w", b.file, err)
		}
		found = true
	}
	dir := filepath.Dir(blocks[0].file)
	return found, errors.Join(removeUnfinishedRewrites(store, dir), atomicfile.Sync(dir))
}

// hasDeleted reports whether a block has a subject's record that has a body, and that the store no longer
// returns. An erased record has no subject.
func hasDeleted(store server.StreamStore, block []byte, subject string) bool {
	for {
		i := bytes.Index(block, []byte(subject))
		if i < recordHeadBytes {
			return false
		}
		head := block[i-recordHeadBytes:]
		block = block[i+len(subject):]
		length := binary.LittleEndian.Uint32(head)
		body := int(length&^hasHeadersBit) - recordHeadBytes - len(subject) - checksumBytes
		if length&hasHeadersBit != 0 && len(block) >= 4 {
			body -= 4 + int(binary.LittleEndian.Uint32(block))
		}
		if _, err := store.LoadMsg(binary.LittleEndian.Uint64(head[4:]), nil); err != nil && body > 0 {
			return true
		}
	}
}

// removeUnfinishedRewrites removes the copies of blocks that a crash has left. The server holds the store's
// lock while it has such a file.
func removeUnfinishedRewrites(store server.StreamStore, dir string) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if strings.HasSuffix(f.Name(), ".blk.tmp") || strings.HasSuffix(f.Name(), ".new") {
			withLockedField(store, "lmb", reflect.Pointer, func(reflect.Value) { err = errors.Join(err, os.RemoveAll(filepath.Join(dir, f.Name()))) })
		}
	}
	return err
}
