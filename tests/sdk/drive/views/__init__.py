"""REST framework views of the application in ``drive``, with the users that each must admit."""
