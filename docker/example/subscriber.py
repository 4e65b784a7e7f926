# subscriber.py
import quoral

with quoral.Client() as client, client.watch_all("/config/") as changes:
    for change in changes:
        print(change)
