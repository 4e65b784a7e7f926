// Follow keeps a map that equals the store for a prefix, with nothing but ZeroMQ (docs/guides/subscribe.md). With libzmq3-dev:
//
//	go run . /config/ 127.0.0.1:2379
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

// readFrom asks a member for the revision of the store and all keys under the prefix.
func readFrom(member, prefix string) (int64, map[string]string, error) {
	end := []byte(prefix)
	end[len(end)-1]++
	// JSON has keys and values in base64, as encoding/json writes and reads []byte.
	body, _ := json.Marshal(map[string][]byte{"key": []byte(prefix), "range_end": end})
	client := http.Client{Timeout: 3 * time.Second}
	response, err := client.Post("http://"+member+"/v3/kv/range", "application/json", bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return 0, nil, errors.New(member + ": " + response.Status)
	}
	var answer struct {
		Header struct {
			Revision int64 `json:",string"`
		}
		Kvs []struct{ Key, Value []byte }
	}
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
		return 0, nil, err
	}
	found := map[string]string{}
	for _, kv := range answer.Kvs {
		found[string(kv.Key)] = string(kv.Value)
	}
	return answer.Header.Revision, found, nil
}

// subscribe connects to all members: duplicate messages are discarded.
func subscribe(members []string, prefix string) (*zmq4.Socket, error) {
	changes, err := zmq4.NewSocket(zmq4.SUB)
	if err != nil {
		return nil, err
	}
	// TCP keepalive detects a member that has vanished. It applies to the connections that are made after this.
	changes.SetTcpKeepalive(1)
	changes.SetTcpKeepaliveIdle(5)
	changes.SetTcpKeepaliveIntvl(2)
	changes.SetTcpKeepaliveCnt(3)
	for _, member := range members {
		host, text, err := net.SplitHostPort(member)
		if err != nil {
			return nil, err
		}
		port, _ := strconv.Atoi(text)
		if err := changes.Connect(fmt.Sprintf("tcp://%s:%d", host, port+3)); err != nil {
			return nil, err
		}
	}
	changes.SetRcvtimeo(5 * time.Second)
	return changes, changes.SetSubscribe("K" + strings.NewReplacer("%", "%25", "*", "%2A").Replace(prefix) + "*")
}

// number parses a revision.
func number(frame string) int64 {
	value, err := strconv.ParseInt(frame, 10, 64)
	if err != nil {
		log.Fatal(frame)
	}
	return value
}

func apply(config map[string]string, changed []string) {
	for ; len(changed) > 0; changed = changed[3:] {
		if changed[0] == "put" {
			config[changed[1]] = changed[2]
		} else {
			delete(config, changed[1])
		}
	}
}

func main() {
	if len(os.Args) < 3 || os.Args[1] == "" {
		log.Fatal("usage: follow PREFIX MEMBER...")
	}
	prefix, members := os.Args[1], os.Args[2:]
	changes, err := subscribe(members, prefix)
	if err != nil {
		log.Fatal(err)
	}
	at, config := int64(0), map[string]string{}
	show := func() {
		text, _ := json.Marshal(config)
		fmt.Println(at, string(text))
	}
	for {
		frames, err := changes.RecvMessage(0)
		if errors.Is(err, zmq4.Errno(syscall.EAGAIN)) {
			log.Print("no member says anything: this may be old")
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		if len(frames) == 2 { // a notice: the server explains why it sends no changes
			log.Print(frames[1])
			continue
		}
		if number(frames[1]) > at { // something before this message is missing
			at = 0 // if no member answers, the next message triggers a retry
			for _, member := range members {
				revision, found, err := readFrom(member, prefix)
				if err == nil {
					at, config = revision, found
					show()
					break
				}
				log.Print(err)
			}
		} else if revision := number(frames[2]); revision > at {
			at = revision
			apply(config, frames[3:])
			if len(frames) > 3 {
				show()
			}
		}
	}
}
