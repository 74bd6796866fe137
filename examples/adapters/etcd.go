// An etcd adapter that reads operations and writes responses as JSON lines. It uses only the standard library.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"time"
)

type object = map[string]any

// operation is a request from keyquake. The JSON keys are lowercase, and the decoder matches them case-insensitively.
type operation struct {
	ID, Client           int
	At                   map[string]string
	Do, Key, From, Value string
}

// reply is etcd's response to a transaction or a read. Go encodes []byte as base64, which is what etcd uses.
type reply struct {
	Succeeded bool                     `json:"succeeded"`
	Pairs     []struct{ Value []byte } `json:"kvs"`
}

// client runs one operation at a time on its own connection.
type client struct {
	http       http.Client
	address    string
	operations chan operation
}

func call(c *client, path string, body object) (found reply, err error) {
	text, _ := json.Marshal(body)
	answer, err := c.http.Post("http://"+c.address+"/v3/kv/"+path, "application/json", bytes.NewReader(text))
	if err != nil {
		return found, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return found, fmt.Errorf("etcd responded with %s", answer.Status)
	}
	return found, json.NewDecoder(answer.Body).Decode(&found)
}

func do(c *client, op operation) (any, error) {
	key := []byte(op.Key)
	put := []object{{"requestPut": object{"key": key, "value": []byte(op.Value)}}}
	switch op.Do {
	case "read": // linearizable by default
		found, err := call(c, "range", object{"key": key})
		if err != nil || len(found.Pairs) == 0 {
			return nil, err
		}
		return string(found.Pairs[0].Value), nil
	case "write":
		found, err := call(c, "txn", object{"success": put})
		return found.Succeeded, err
	}
	same := []object{{"key": key, "target": "VALUE", "value": []byte(op.From)}}
	found, err := call(c, "txn", object{"compare": same, "success": put})
	return found.Succeeded, err
}

func main() {
	var printing sync.Mutex
	clients, lines, answers := map[int]*client{}, json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for op := (operation{}); lines.Decode(&op) == nil; op = (operation{}) {
		if op.Do == "close" {
			close(clients[op.Client].operations)
			delete(clients, op.Client)
			continue
		}
		if clients[op.Client] == nil {
			c := &client{http.Client{Timeout: 5 * time.Second}, op.At["client"], make(chan operation, 1)}
			clients[op.Client] = c
			go func() {
				for op := range c.operations {
					ok, err := do(c, op)
					answer := object{"id": op.ID, "ok": ok}
					if dial := new(net.OpError); errors.As(err, &dial) && dial.Op == "dial" {
						answer = object{"id": op.ID, "fail": err.Error()} // nothing was sent
					} else if err != nil {
						answer = object{"id": op.ID, "info": err.Error()}
					}
					printing.Lock()
					answers.Encode(answer)
					printing.Unlock()
				}
			}()
		}
		clients[op.Client].operations <- op
	}
}
