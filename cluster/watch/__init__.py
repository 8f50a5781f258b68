"""Serves Watch: reads each new commit of a tenant once, and shares it among all followers on this node.

Followers get commits in order, and miss none. They pull at their own pace, so a slow one delays no other: once it falls
behind the kept commits, it reads the store itself. Start at tails.py.

    tails.py    starts and stops one tail for each watched tenant, and divides the memory among them
    tail.py     keeps a tenant's recent commits, and has the cursor of a follower
    visible.py  holds commits back until the read lease has run out
"""
