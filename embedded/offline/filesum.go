package offline

import (
	"hash/crc32"
	"io"
	"os"
)

// A fileSum reveals that a file has changed since it was written or verified.
type fileSum struct {
	Size, Modified int64
	CRC            uint32
}

func (s fileSum) hasSameContent(other fileSum) bool {
	return s.Size == other.Size && s.CRC == other.CRC
}

// sumFile does not read a file that has the size and the time of `known`, so that the work of a spare's
// run does not grow with the history. A restore passes the zero value, and so also finds decay.
func sumFile(path string, known fileSum) (fileSum, error) {
	info, err := os.Stat(path)
	if err != nil {
		return fileSum{}, err
	}
	sum := fileSum{Size: info.Size(), Modified: info.ModTime().UnixNano(), CRC: known.CRC}
	if sum == known {
		return sum, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return fileSum{}, err
	}
	defer file.Close()
	crc := crc32.NewIEEE()
	_, err = io.Copy(crc, file)
	sum.CRC = crc.Sum32()
	return sum, err
}
