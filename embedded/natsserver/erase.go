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
	"unsafe"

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
	dir, blocks, err := listBlocksWithGaps(store)
	if err != nil {
		return false, err
	}
	for name, block := range blocks {
		contents, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return found, err
		}
		if !hasDeleted(store, contents, subject) {
			continue
		}
		if err := closeAndCompact(store, block); err != nil {
			return found, fmt.Errorf("rewrite %s: %w", filepath.Join(dir, name), err)
		}
		found = true
	}
	return found, errors.Join(removeUnfinishedRewrites(store, dir), atomicfile.Sync(dir))
}

// listBlocksWithGaps returns the blocks from which a message has been deleted, by their files' names.
func listBlocksWithGaps(store server.StreamStore) (dir string, blocks map[string]reflect.Value, _ error) {
	blocks = map[string]reflect.Value{}
	withLockedField(store, "blks", reflect.Slice, func(all reflect.Value) {
		var previous uint64
		for _, b := range all.Seq2() {
			file, last, messages := findField(b, "mfn"), findField(b, "last", "seq"), findField(b, "msgs")
			if file.Kind() != reflect.String || !last.CanUint() || !messages.CanUint() {
				return
			}
			dir = filepath.Dir(file.String())
			if messages.Uint() == 0 || last.Uint()-previous != messages.Uint() {
				blocks[filepath.Base(file.String())] = reflect.ValueOf(b.Interface()) // the server changes the slice
			}
			if messages.Uint() > 0 {
				previous = last.Uint()
			}
		}
	})
	if dir == "" {
		return "", nil, errNoFileStoreSettings
	}
	return dir, blocks, nil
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

// closeAndCompact rewrites a block without its deleted messages. The server never does that to the block
// to which it appends, so that one first gets a successor.
func closeAndCompact(store server.StreamStore, block reflect.Value) error {
	err := errNoFileStoreSettings
	withLockedField(store, "lmb", reflect.Pointer, func(open reflect.Value) {
		if open.Equal(block) {
			if _, failed := beginBlock(reflect.ValueOf(store).UnsafePointer()); failed != nil {
				err = failed
				return
			}
		}
		withLockedField(block.Interface(), "closed", reflect.Bool, func(isRemoved reflect.Value) {
			err = nil
			if !isRemoved.Bool() {
				err = compactBlock(block.UnsafePointer())
			}
		})
	})
	return err
}

// beginBlock makes a store append to a new block. The store must be locked.
//
//go:linkname beginBlock github.com/nats-io/nats-server/v2/server.(*fileStore).newMsgBlockForWrite
func beginBlock(store unsafe.Pointer) (block unsafe.Pointer, _ error)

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
