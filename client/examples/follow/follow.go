// Follow keeps an up-to-date copy of all keys under a prefix, using ZeroMQ and no Quoral library
// (docs/guides/subscribe.md). On Debian, install libzmq3-dev. For a cluster, list the client address of every member.
//
//	go run follow.go /config/ 127.0.0.1:2379
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pebbe/zmq4"
)

const publishPortOffset = 3

// readAll asks a member for the current revision and all keys under the prefix.
func readAll(member, prefix string) (int64, map[string]string, error) {
	end := []byte(prefix)
	end[len(end)-1]++
	// The API encodes keys and values in base64, which is how encoding/json treats []byte.
	body, err := json.Marshal(map[string][]byte{"key": []byte(prefix), "range_end": end})
	if err != nil {
		return 0, nil, err
	}
	client := http.Client{Timeout: 3 * time.Second}
	response, err := client.Post("http://"+member+"/v3/kv/range", "application/json", bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return 0, nil, errors.New(response.Status)
	}
	var result struct {
		Header struct {
			Revision int64 `json:",string"`
		}
		Kvs []struct{ Key, Value []byte }
	}
	if err := json.NewDecoder(response.Body).Decode(&result); err != nil {
		return 0, nil, err
	}
	found := map[string]string{}
	for _, kv := range result.Kvs {
		found[string(kv.Key)] = string(kv.Value)
	}
	return result.Header.Revision, found, nil
}

// subscribe returns a SUB socket that is connected to all members. ZeroMQ reconnects automatically.
func subscribe(members []string, prefix string) (*zmq4.Socket, error) {
	changes, err := zmq4.NewSocket(zmq4.SUB)
	if err != nil {
		return nil, err
	}
	// TCP keepalive detects a host that fails without closing the connection. Set it before connecting.
	changes.SetTcpKeepalive(1)
	changes.SetTcpKeepaliveIdle(5)
	changes.SetTcpKeepaliveIntvl(2)
	changes.SetTcpKeepaliveCnt(3)
	for _, member := range members {
		host, text, err := net.SplitHostPort(member)
		if err != nil {
			return nil, err
		}
		port, err := strconv.Atoi(text)
		if err != nil {
			return nil, err
		}
		if err := changes.Connect(fmt.Sprintf("tcp://%s:%d", host, port+publishPortOffset)); err != nil {
			return nil, err
		}
	}
	changes.SetRcvtimeo(5 * time.Second)
	escaped := strings.NewReplacer("%", "%25", "*", "%2A").Replace(prefix)
	if err := changes.SetSubscribe("K" + escaped + "*"); err != nil {
		return nil, err
	}
	return changes, nil
}

func parseRevision(frame string) int64 {
	value, err := strconv.ParseInt(frame, 10, 64)
	if err != nil {
		log.Fatalf("invalid revision %q", frame)
	}
	return value
}

// apply applies the changes in a message, which has three frames for each.
func apply(keys map[string]string, frames []string) {
	for i := 0; i+2 < len(frames); i += 3 {
		kind, key, value := frames[i], frames[i+1], frames[i+2]
		if kind == "put" {
			keys[key] = value
		} else {
			delete(keys, key)
		}
	}
}

// printKeys prints the revision, and the keys as JSON. Replace this with your own code.
func printKeys(revision int64, keys map[string]string) {
	text, err := json.Marshal(keys)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(revision, string(text))
}

func main() {
	if len(os.Args) < 3 || os.Args[1] == "" {
		log.Fatal("usage: follow PREFIX HOST:PORT...")
	}
	prefix, members := os.Args[1], os.Args[2:]
	changes, err := subscribe(members, prefix)
	if err != nil {
		log.Fatal(err)
	}
	keys := map[string]string{}
	var localRevision int64
	for {
		frames, err := changes.RecvMessage(0)
		if errors.Is(err, zmq4.Errno(syscall.EAGAIN)) {
			log.Print("no message from any member for 5 s; the keys may be out of date")
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		if len(frames) == 2 { // a notice: the member explains why it sends no changes
			log.Print(frames[1])
			continue
		}
		if parseRevision(frames[1]) > localRevision { // a gap: earlier changes were missed
			localRevision = 0 // if no member responds, the next message triggers a retry
			for _, member := range members {
				revision, found, err := readAll(member, prefix)
				if err == nil {
					localRevision, keys = revision, found
					printKeys(localRevision, keys)
					break
				}
				log.Printf("cannot read the keys from %s: %v", member, err)
			}
		} else if revision := parseRevision(frames[2]); revision > localRevision { // otherwise it is a duplicate
			localRevision = revision
			apply(keys, frames[3:])
			if len(frames) > 3 {
				printKeys(localRevision, keys)
			}
		}
	}
}
