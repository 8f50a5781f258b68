"""A Django application with managers and inheritance, which tests install and declare as they need."""
